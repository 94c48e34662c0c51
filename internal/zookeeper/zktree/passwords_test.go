package zktree

import (
	"errors"
	"strings"
	"testing"
)

func TestPasswords(t *testing.T) {
	f := func(settings ...string) {
		t.Helper()
		for _, password := range []string{"", "sixteen letters!", "pä😀,a:b"} {
			text, err := passwords(t, settings...).encrypt(password)
			if err != nil {
				t.Fatal(err)
			}
			if got, err := passwords(t, "secret", "new", "old.secret", recordedSecret).decrypt(text); got != password || err != nil {
				t.Errorf("%v: %q comes back as %q, %v", settings, password, got, err)
			}
			if _, err := passwords(t, "secret", "wrong").decrypt(text); !errors.Is(err, errSecret) {
				t.Errorf("%v: with a wrong secret: %v", settings, err)
			}
		}
	}
	f()
	f("cipher.algorithm", gcm, "key.length", "256", "keyfactory.algorithm", "PBKDF2WithHmacSHA1", "iterations", "1024")
}

func TestPasswordSettings(t *testing.T) {
	for key, value := range map[string]string{"cipher.algorithm": "DES", "key.length": "x", "iterations": "0", "keyfactory.algorithm": "MD5"} {
		if _, err := PasswordsOf(map[string]string{"password.encoder." + key: value}); err == nil || !strings.Contains(err.Error(), key) {
			t.Errorf("%s=%s: %v", key, value, err)
		}
	}
}
