package remote

import (
	"context"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/partition/replica"
)

// Many large batches must not be in memory at once, and all must get their turn.
func TestDownloadBudget(t *testing.T) {
	c, err := config.NewBroker(config.NewProperties(map[string]string{
		"process.roles": "controller", "node.id": "9", "listeners": "C://:9093", "controller.listener.names": "C", "controller.quorum.voters": "9@localhost:9093",
	}))
	if err != nil {
		t.Fatal(err)
	}
	var jobs []func(context.Context)
	ds := &downloads{turn: new(replica.Wait), o: &Options{
		Config: func() *config.Broker { return c }, Now: func() time.Time { return time.Unix(1, 0) }, Go: func(f func(context.Context)) { jobs = append(jobs, f) },
	}}
	const batch = 8 << 20
	var held []func()
	begun := 0
	for ; !ds.fullLocked(); begun++ {
		d := &download{size: 1, run: func(_ context.Context, d *download) error {
			if d.size < batch {
				return needsBuffer(batch)
			}
			return nil
		}}
		ds.beginLocked(d).Then(func() { held = append(held, ds.holdLocked(d)) })
	}
	for sent := range begun {
		for ; len(jobs) > 0; jobs = jobs[1:] {
			jobs[0](t.Context())
		}
		if len(held) == 0 || len(held)*batch > downloadBudget {
			t.Fatalf("%d batches are in memory after %d were sent", len(held), sent)
		}
		held[0]()
		held = held[1:]
	}
	if ds.tick(time.Unix(100, 0)); begun != 110 || ds.used != 0 || len(ds.all) != 0 {
		t.Errorf("%d bytes are left of %d downloads", ds.used, begun)
	}
}
