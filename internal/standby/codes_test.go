package standby

import (
	"errors"
	"fmt"
	"testing"
)

func TestCodes(t *testing.T) {
	// text is the one that release 0.6.0 sends and recognizes.
	f := func(err error, text string) {
		t.Helper()
		sent := Failed(fmt.Errorf("broker 1: %w", err))
		if sent.Error != "broker 1: "+text {
			t.Errorf("release 0.6.0 doesn't recognize %q", sent.Error)
		}
		if !errors.Is(sent.Code.Err("other words"), err) || errors.Is(OtherError.Err(sent.Error), err) {
			t.Errorf("the code doesn't decide about %q", text)
		}
		if !errors.Is(Code("").Err(sent.Error), err) {
			t.Errorf("%q isn't recognized without a code", text)
		}
	}
	f(ErrChanged, "the state of the pair has just changed")
	f(ErrCannotRestore, "doesn't run a release of Highwater that can restore a cluster")
}
