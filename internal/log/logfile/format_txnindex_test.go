package logfile

import "testing"

func TestDecodeImpossibleAbortedEntry(t *testing.T) {
	for _, e := range []AbortedEntry{{}, {1, 5, 5, 6}, {1, 6, 5, 6}, {1, -1, 5, 6}, {-1, 2, 5, 6}} {
		if _, err := DecodeAborted(e.Append(nil), 0); err == nil {
			t.Errorf("%v is accepted", e)
		}
	}
}
