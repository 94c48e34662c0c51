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
	f("", 256<<20, 32<<20)
	f("queued.max.request.bytes=-1", 8<<30, -1)
	f("queued.max.request.bytes=200000000", 8<<30, 200_000_000)
}

func TestDescriptorShares(t *testing.T) {
	f := func(limit int, broker, controller bool, want descriptorShares) {
		t.Helper()
		got := shareDescriptors(limit-FilesOf(limit), broker, controller, true)
		if sum := FilesOf(limit) + got.broker + got.controller + got.http + got.own; got != want || sum != limit {
			t.Errorf("%d descriptors: got %+v, which makes %d; want %+v", limit, got, sum, want)
		}
	}
	f(256, true, true, descriptorShares{broker: 24, controller: 24, http: 16, own: 64})
	f(1024, true, true, descriptorShares{broker: 272, controller: 96, http: 16, own: 128})
	f(1024, true, false, descriptorShares{broker: 368, http: 16, own: 128})
	f(1024, false, true, descriptorShares{controller: 368, http: 16, own: 128})
	f(20_000, true, true, descriptorShares{broker: 10_819, controller: 721, http: 128, own: 1666})
	f(1<<20, true, true, descriptorShares{broker: 1_023_872, controller: 4096, http: 128, own: 4096})
}
