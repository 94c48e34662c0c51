package maintain

import (
	"testing"

	"github.com/highwater/highwater/internal/partition/repair"
)

func TestSkipWaitsOnlyForReaders(t *testing.T) {
	f := func(finding repair.Finding, leads, want bool) {
		t.Helper()
		if got := blocksReaders(repair.Skip{First: 10, Last: 19}, finding, leads); got != want {
			t.Errorf("%+v, leads %t: skip-lost waits: %t", finding, leads, got)
		}
	}
	f(repair.Finding{First: 10, Last: 19, Lost: true}, false, true)
	f(repair.Finding{First: 20, Last: 29, Lost: true}, true, false)
	f(repair.Finding{First: 5, Last: 19}, true, true)
	f(repair.Finding{First: 5, Last: 19}, false, false) // it has handed over, and is being copied
}

func TestSkipWaitsForKnownAbort(t *testing.T) {
	f := func(finding repair.Finding, want bool) {
		t.Helper()
		if got := mayWriteAbort(repair.Skip{First: 10, Last: 19}, finding, false); got != want {
			t.Errorf("%+v: skip-lost waits: %t", finding, got)
		}
	}
	f(repair.Finding{First: 10, Last: 19, HasAbort: true, Lost: true}, true)
	f(repair.Finding{First: 5, Last: 25, HasAbort: true}, true) // its last attempt has failed
	f(repair.Finding{First: 5, Last: 25, HasAbort: true, Lost: true}, false)
	f(repair.Finding{First: 20, Last: 25, HasAbort: true}, false)
	f(repair.Finding{First: 10, Last: 19, Lost: true}, false)
}
