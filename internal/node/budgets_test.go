package node

import (
	"testing"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/quota/budget"
	"github.com/highwater/highwater/internal/testkit/must"
)

func TestFetchersAreDividedAmongDirectories(t *testing.T) {
	f := func(lines string, want int) {
		t.Helper()
		p, err := config.ParseProperties([]byte("process.roles=broker\nnode.id=1\ncontroller.listener.names=C\ncontroller.quorum.voters=2@localhost:9093\n" + lines))
		must.Succeed(t, err)
		c, err := config.NewBroker(p)
		must.Succeed(t, err)
		if got := fetchersAmong(budget.Machine{Memory: 1 << 30, Cores: 16}, c, 3); got != want {
			t.Errorf("each directory has %d fetchers, want %d", got, want)
		}
	}
	f("log.dirs=/a,/b", 2)
	f("num.replica.fetchers=8", 8)
	f("num.replica.fetchers=8\nlog.dirs=/a,/b,/c", 3)
	f("num.replica.fetchers=1\nlog.dirs=/a,/b,/c", 1)
	f("num.replica.fetchers=2147483647", 12)
	f("num.replica.fetchers=128\nlog.dirs=/a,/b,/c", 4)
	f("replica.fetch.response.max.bytes=104857600", 1)
}
