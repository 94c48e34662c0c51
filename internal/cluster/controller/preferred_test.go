package controller

import (
	"slices"
	"testing"
	"time"
)

func TestLeadersReturnInSteps(t *testing.T) {
	for _, catchesUp := range []bool{true, false} {
		k := newCluster(t, bootstrap(33))
		k.c.periodic.fence = time.Time{}
		k.run(1, 2)
		k.create("t", -1, -1, slices.Repeat([][]int32{{1, 2}}, 50)...)
		k.gone(1)
		f := func(wait time.Duration, want int) {
			t.Helper()
			for k.now = k.now.Add(wait); !k.c.Deadline().After(k.now); {
				k.apply(k.c.Tick(k.now))
			}
			got := 0
			for _, p := range k.c.Image().Topic("t").Partitions() {
				if p.Leader == 1 {
					got++
				}
			}
			if got != want {
				t.Fatalf("broker 1 leads %d partitions, want %d", got, want)
			}
		}
		check, inSync := k.c.opt.LeaderImbalanceCheckInterval, 49
		f(check, 0)
		k.heartbeat(1)
		for id := range int32(inSync) {
			k.alterISR(2, "t", id, 1, 2)
		}
		f(check, 0)
		if catchesUp {
			k.alterISR(2, "t", 49, 1, 2)
			inSync++
		} else {
			f(check, 0)
			f(check, 0)
		}
		f(check, 20)
		f(stepInterval/2, 20)
		f(stepInterval/2, 40)
		f(stepInterval, inSync)
	}
}
