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
