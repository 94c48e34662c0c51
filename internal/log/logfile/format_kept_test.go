package logfile

import (
	"os"
	"strings"
	"testing"
)

func TestKeptPage(t *testing.T) {
	page, err := os.ReadFile("../../../docs/contributors/format/kept.md")
	if err != nil {
		t.Fatal(err)
	}
	b := []byte(strings.Split(string(page), "```\n")[1])
	if k, ok := DecodeKept(b); !ok || k.End != 1200 || !k.Intact {
		t.Fatalf("got %+v, %t", k, ok)
	}
	for i := range b {
		_, truncated := DecodeKept(b[:i])
		b[i] ^= 1
		if _, flipped := DecodeKept(b); flipped || truncated {
			t.Errorf("damage at byte %d was accepted", i)
		}
		b[i] ^= 1
	}
}
