package node

import (
	"testing"

	"github.com/highwater/highwater/internal/config"
)

func TestQueuedBytes(t *testing.T) {
	f := func(line string, memory, want int64) {
		t.Helper()
		p, err := config.ParseProperties([]byte("process.roles=broker\nnode.id=1\ncontroller.listener.names=C\ncontroller.quorum.voters=2@localhost:9093\n" + line))
		if err != nil {
			t.Fatal(err)
		}
		c, err := config.NewBroker(p)
		if err != nil {
			t.Fatal(err)
		}
		if got := queuedBytes(c, memory); got != want {
			t.Errorf("the limit is %d, want %d", got, want)
		}
	}
	f("", 0, 256<<20)
	f("", 512<<30, 256<<20)
	f("", 1<<30, 128<<20)
	f("", 256<<20, 100<<20) // the largest request
	f("queued.max.request.bytes=-1", 8<<30, -1)
	f("queued.max.request.bytes=200000000", 8<<30, 200_000_000)
}
