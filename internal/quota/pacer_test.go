package quota

import "testing"

func TestPacer(t *testing.T) {
	p := Pacer{Limit: 1000, Window: window}
	f := func(ms int64, lagging, inSync int, want int64) {
		t.Helper()
		p.Add(at(ms), lagging, inSync)
		if got := p.Pause(at(ms), 0).Milliseconds(); got != want {
			t.Errorf("at %d ms: pause of %d ms, want %d", ms, got, want)
		}
	}
	f(0, 100, 200, 300)
	f(300, 60_000, 0, 60_000)
	f(30_300, 0, 1, 30_000)    // a debt outlasts the window
	f(500_000, 1500, 0, 500)   // one sample was saved up
	f(600_000, 0, 1e9, 11_000) // a peak of replicas in sync stops a move for only one window
}
