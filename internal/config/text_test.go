package config

import (
	"errors"
	"strings"
	"testing"
)

func TestDecodeText(t *testing.T) {
	f := func(data, want string) {
		t.Helper()
		if got, err := DecodeText([]byte(data)); string(got) != want || err != nil {
			t.Errorf("%q: %q, %v, want %q", data, got, err, want)
		}
	}
	f("", "")
	f("ö", "ö")
	f("\ufeffö", "ö")
	f("\xff\xfea\x00\xf6\x00\x3d\xd8\x00\xde", "aö😀")
	f("\xfe\xff\x00a\x00\xf6", "aö")
	f("\xff\xfea\x00\n", "a") // after echo >> file
	f("\xfe\xff\x00a\n", "a")
	f("a\xf6", "a\xf6") // neither guessed nor replaced
	f("\ufeffa\xf6", "a\xf6")
	f("a\n\x00", "a\n\x00") // a C string
}

func TestUnmarkedUTF16(t *testing.T) {
	f := func(data, wantLine string) {
		t.Helper()
		_, ofText := DecodeText([]byte(data))
		_, ofProperties := ParseProperties([]byte(data))
		for _, err := range []error{ofText, ofProperties} {
			if !errors.Is(err, ErrUnmarkedUTF16) || !strings.HasPrefix(err.Error(), wantLine) {
				t.Errorf("%q: %v", data, err)
			}
		}
	}
	f("a\x00=\x00\xf6\x00", "line 1:")
	f("\x00a\x00=\x00\xf6", "line 1:")
	f("\x2d\x4e=\x001\x00", "line 1:")                         // the first character is not ASCII
	f("a=1\nb\x00=\x002\x00", "line 2:")                       // PowerShell has appended a line
	f("\xff\xfe\x00\x00a\x00\x00\x00=\x00\x00\x00", "line 1:") // UTF-32

	p := NewProperties(map[string]string{"config.providers": "f", "config.providers.f.class": fileProvider, "a": "${f:/secrets:a}"})
	err := p.Resolve(Providers{File: func(string) ([]byte, error) { return []byte("a\x00=\x001\x00"), nil }})
	if err == nil || !strings.Contains(err.Error(), "/secrets: line 1: "+ErrUnmarkedUTF16.Error()) {
		t.Errorf("a provider's file: %v", err)
	}
}

// A password must keep every character, whichever way the file was saved.
func TestEncodingsOfProperties(t *testing.T) {
	f := func(data, want string) {
		t.Helper()
		if p, err := ParseProperties([]byte(data)); err != nil || p.values["a"] != want {
			t.Errorf("%q: %v, %v, want %q", data, p, err, want)
		}
	}
	for b := 0x80; b <= 0xff; b++ {
		f("a="+string([]byte{byte(b)}), string(rune(b)))
	}
	f("a=x\x00y", "x\x00y")
	f("a=\ufffd", "\ufffd")
	f("\ufeff\na=\xf6", "ö")
	f("\xff\xfea\x00=\x00x\x00\n", "x")
	f("\xfe\xff\x00a\x00=\x00x\n", "x")
}
