package console

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/standby"
)

func TestHeadline(t *testing.T) {
	f := func(role pair.Role, s *standby.Status, tone, text string, problems ...problem) {
		t.Helper()
		if s != nil {
			s.Role, role = role, pair.None // the broker's word counts
		}
		if got := headlineOf(&clusterPage{Problems: problems}, role, s); got.Tone != tone || !strings.Contains(got.Text, text) {
			t.Errorf("got %v, want %s and %q", got, tone, text)
		}
	}
	peer := func(role pair.Role) *standby.Status { return &standby.Status{PeerRole: role} }
	f(pair.None, nil, "good", "are in sync")
	f(pair.None, nil, "good", "moving", problem{State: copying})
	f(pair.None, nil, "bad", "Clients are affected", problem{Harms: true})
	f(pair.None, nil, "warn", "may be affected", problem{State: unknown})
	f(pair.Primary, peer(pair.Unknown), "warn", "Clients can work", problem{})
	f(pair.Primary, &standby.Status{AwaitsPeer: true}, "bad", "serves no clients")
	f(pair.Primary, peer(pair.Standby), "info", "Only the standby knows")
	f(pair.Primary, nil, "warn", "can't see")
	f(pair.Standby, peer(pair.Primary), "good", "keeps up")
	f(pair.Standby, peer(pair.None), "good", "keeps up") // the source is Kafka
	f(pair.Standby, peer(pair.Primary), "warn", "standby needs attention", problem{Harms: true})
	f(pair.Standby, &standby.Status{CopyIncomplete: true}, "warn", "being filled")
	f(pair.Standby, peer(pair.Unknown), "bad", "primary doesn't answer", problem{})
	f(pair.Standby, peer(pair.Standby), "bad", "Neither")
	f(pair.Standby, peer(pair.Frozen), "warn", "Writes wait")
	f(pair.Standby, nil, "warn", "can't see")
	f(pair.Frozen, peer(pair.Standby), "warn", "Writes wait")
	for _, role := range []pair.Role{pair.Promoting, pair.Fenced, pair.Restoring, pair.Unknown} {
		f(role, nil, "bad", "serves no clients")
	}
}
