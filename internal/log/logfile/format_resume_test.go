package logfile

import (
	"reflect"
	"slices"
	"testing"
)

var someResumePoint = &ResumePoint{1, 2, 3, 4, 5, []SnapshotEntry{{ProducerID: 6, LastOffset: 1}}}

func TestResumePoint(t *testing.T) {
	b := EncodeResumePoint(someResumePoint)
	if got, err := DecodeResumePoint(append(b, "old rest"...)); err != nil || !reflect.DeepEqual(got, someResumePoint) {
		t.Errorf("decoded %+v, %v", got, err)
	}
	for i := range b {
		changed := slices.Clone(b)
		changed[i] ^= 1
		for _, bad := range [][]byte{b[:i], changed} {
			if _, err := DecodeResumePoint(bad); err == nil {
				t.Errorf("a file that is cut or changed at byte %d was accepted", i)
			}
		}
	}
}

func FuzzResumePoint(f *testing.F) {
	f.Add(EncodeResumePoint(someResumePoint))
	f.Fuzz(func(t *testing.T, b []byte) {
		if p, err := DecodeResumePoint(b); err == nil {
			if again := EncodeResumePoint(p); !slices.Equal(again, b[:len(again)]) {
				t.Errorf("%x became %x", b, again)
			}
		}
	})
}
