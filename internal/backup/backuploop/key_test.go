package backuploop

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"strings"
	"testing"
)

func TestKey(t *testing.T) {
	key := []byte("\n\xfb\xff\xfe456789abcdef0123456789abcd\r\n")
	digits, letters := hex.EncodeToString(key), base64.StdEncoding.EncodeToString(key)
	for _, file := range []string{
		string(key), string(key) + "\n", digits, strings.ToUpper(digits) + "\r\n", "\ufeff" + digits, "0x" + digits,
		digits[:60] + "\n" + digits[60:] + "\n", fmt.Sprintf(" % x\n", key), "# east\r" + digits, `"` + letters + "\" \r\n",
		letters + "\n", base64.RawURLEncoding.EncodeToString(key),
		"\xff\xfe" + strings.Join(strings.Split(letters+"\r\n", ""), "\x00") + "\x00",
		"\xff\xfe" + strings.Join(strings.Split(letters, ""), "\x00") + "\x00\n", // after echo >> file
	} {
		if got, err := parseKey([]byte(file)); !bytes.Equal(got, key) {
			t.Errorf("%q gives %x, %v", file, got, err)
		}
	}
	for _, file := range []string{
		"", digits[:32], digits[:32] + "\n", digits[:43], digits[:63], digits + "0", digits + "\n" + digits, letters[4:],
		"correct horse battery staple 12\n", string(key[1:]), string(key) + "x",
	} {
		if got, err := parseKey([]byte(file)); err == nil {
			t.Errorf("%q gives %x", file, got)
		}
	}
}
