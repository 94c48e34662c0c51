package wait

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"
)

func TestPoll(t *testing.T) {
	f := func(result func(waited time.Duration) error, want error, least, most time.Duration) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			begin := time.Now()
			err := Poll(func() error { return result(time.Since(begin)) })
			if took := time.Since(begin); !errors.Is(err, want) || took < least || took > most {
				t.Errorf("got %v after %v, want %v after %v to %v", err, took, want, least, most)
			}
		})
	}
	f(func(time.Duration) error { return nil }, nil, 0, 0)
	f(func(time.Duration) error { return Final(io.EOF) }, io.EOF, 0, 0)
	f(func(time.Duration) error { return io.EOF }, io.EOF, Patience, Patience+time.Second)
	f(func(waited time.Duration) error {
		if waited < time.Second {
			return io.EOF
		}
		return nil
	}, nil, time.Second, 1200*time.Millisecond)
}
