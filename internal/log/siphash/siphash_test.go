package siphash

import (
	"encoding/hex"
	"testing"
)

// TestSipHash uses the test vectors published by the authors of SipHash. The key is 00 to 0f, and
// there is one message 00, 01, … of each length.
func TestSipHash(t *testing.T) {
	f := func(n int, want string) {
		t.Helper()
		p := make([]byte, n)
		for i := range p {
			p[i] = byte(i)
		}
		h1, h2 := Sum128([2]uint64{0x0706050403020100, 0x0f0e0d0c0b0a0908}, p)
		got := make([]byte, 0, 16)
		for _, h := range []uint64{h1, h2} {
			for i := range 8 {
				got = append(got, byte(h>>(8*i)))
			}
		}
		if hex.EncodeToString(got) != want {
			t.Errorf("%d bytes: %x, want %s", n, got, want)
		}
	}
	f(0, "a3817f04ba25a8e66df67214c7550293")
	f(1, "da87c1d86b99af44347659119b22fc45")
	f(7, "a1f1ebbed8dbc153c0b84aa61ff08239")
	f(8, "3b62a9ba6258f5610f83e264f31497b4")
	f(15, "5493e99933b0a8117e08ec0f97cfc3d9")
}
