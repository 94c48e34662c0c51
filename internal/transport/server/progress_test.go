package server

import "testing"

func TestProgress(t *testing.T) {
	var p Progress
	c := &conn{l: new(listener), s: &Server{cfg: Config{Progress: &p}}}
	f := func(r *RequestCounter, wantWaiting, wantEnded uint64) {
		t.Helper()
		if waiting, ended := r.Count(); waiting != wantWaiting || ended != wantEnded {
			t.Errorf("%d waiting and %d ended, want %d and %d", waiting, ended, wantWaiting, wantEnded)
		}
	}
	c.beginProgress(produceKey)
	f(&p.Writes, 1, 0)
	c.endProgress()
	c.beginProgress(apiVersionsKey)
	c.endProgress()
	f(&p.Writes, 0, 1)

	for range 2 { // the fetches of a follower say nothing about clients
		c.beginProgress(fetchKey)
		c.info.Node = true
		c.endProgress()
	}
	f(&p.Reads, 0, 0)
}
