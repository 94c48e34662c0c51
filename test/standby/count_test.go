//go:build integration

package standby

import (
	"fmt"

	"github.com/highwater/highwater/internal/testkit/wait"
)

// difference says how an application's output differs from its input.
type difference struct{ missing, repeated, unknown []string }

func compare(output, input []string) (d difference) {
	counts := map[string]int{}
	for _, v := range output {
		counts[v]++
	}
	for _, v := range input {
		if counts[v] == 0 {
			d.missing = append(d.missing, v)
		} else if counts[v] > 1 {
			d.repeated = append(d.repeated, v)
		}
		delete(counts, v)
	}
	for v := range counts {
		d.unknown = append(d.unknown, v)
	}
	return d
}

func (d difference) atLeastOnce() error {
	if d.missing != nil {
		return fmt.Errorf("%d are missing: %q", len(d.missing), d.missing)
	}
	return nil
}

func (d difference) exactlyOnce() error {
	if d.repeated != nil || d.unknown != nil {
		return wait.Final(fmt.Errorf("repeated: %q; not in the input: %q", d.repeated, d.unknown))
	}
	return d.atLeastOnce()
}

// awaitAll waits until a client has got all values. It returns how many it got more than once.
func (l *load) awaitAll(client string, values []string) int {
	l.t.Helper()
	var d difference
	wait.For(l.t, client, func() error {
		got, _, _ := l.seen()
		d = compare(got[client], values)
		return d.atLeastOnce()
	})
	return len(d.repeated)
}
