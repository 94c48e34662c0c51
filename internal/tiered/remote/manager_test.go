package remote

import (
	"context"
	"testing"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/testkit/must"
)

func TestMemoryLimitsTheCopiers(t *testing.T) {
	p, err := config.ParseProperties([]byte("process.roles=broker\nnode.id=1\ncontroller.listener.names=C\n" +
		"controller.quorum.voters=2@localhost:9093\nremote.log.manager.copier.thread.pool.size=20"))
	must.Succeed(t, err)
	c, err := config.NewBroker(p)
	must.Succeed(t, err)
	f := func(allowed, want int) {
		t.Helper()
		started := 0
		m := New(Options{Config: func() *config.Broker { return c }, MaxCopiers: allowed, Go: func(func(context.Context)) { started++ }})
		for range 100 {
			m.copiers.add(func(context.Context) {})
		}
		if started != want {
			t.Errorf("%d uploads have started, want %d", started, want)
		}
	}
	f(5, 5)
	f(50, 20)
	f(0, 20)
}
