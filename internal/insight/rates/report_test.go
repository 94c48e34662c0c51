package rates

import (
	"maps"
	"testing"
	"time"
)

func TestEncoding(t *testing.T) {
	r := Report{partition: {In: 300, Out: 1, During: time.Second}}
	b := r.Encode()
	if want := "\x00\x01" + string(make([]byte, 15)) + "\x01\x03\xac\x02\x01\xe8\x07"; string(b) != want || !maps.Equal(Decode(b), r) {
		t.Errorf("%x decodes to %v", b, Decode(b))
	}
	for n := range b {
		if got := Decode(b[:n]); (got != nil) != (n == 1) {
			t.Errorf("%d bytes: %v", n, got)
		}
	}
	if Decode([]byte{format + 1}) != nil {
		t.Error("a later format was read")
	}
}
