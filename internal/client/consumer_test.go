package client

import (
	"testing"

	fkerr "github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestConsumerOutlivesItsSession(t *testing.T) {
	f := func(cause error, ends bool) {
		t.Helper()
		if err := pollError(kgo.FetchError{Partition: -1, Err: &kgo.ErrGroupSession{Err: cause}}); (err != nil) != ends {
			t.Errorf("%v gives %v", cause, err)
		}
	}
	f(fkerr.UnknownMemberID, false)
	f(fkerr.IllegalGeneration, false)
	f(fkerr.FencedMemberEpoch, false)
	f(fkerr.FencedInstanceID, true)
	f(fkerr.GroupAuthorizationFailed, true)
}
