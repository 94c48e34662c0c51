//go:build integration

package year

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/wait"
)

// TestFetchSessionExpires has one consumer that goes on fetching, and two that pause.
func TestFetchSessionExpires(t *testing.T) {
	c := startCluster(t, "sessions", 1)
	if len(c.members) > 1 {
		t.Fatal("this test needs one node; add -run TestYear")
	}
	sessions := func() float64 { return sum(t, c.series(), fetchSessions) }
	for _, topic := range []string{orders, compacted, archive} {
		c.createTopic(topic, 3, nil)
	}
	s, writer := &site{cluster: c, ledger: newLedger()}, c.resident()
	var busyLog, pausedLog evictionLog
	busy, paused := newReader(s.ledger, c.resident, kgo.WithLogger(&busyLog)), newReader(s.ledger, c.resident, kgo.WithLogger(&pausedLog))
	exchange := func(readers ...*reader) {
		s.ledger.add(s.writeAll(writer)...)
		for _, r := range readers {
			r.catchUp(t)
		}
	}
	rawFetch := func(session, epoch int32) (int32, error) {
		conn := dial(t, c.members[0].plain)
		defer conn.Close()
		resp := conn.fetch(rawPartition, 0, session, epoch)
		return resp.SessionID, kerr.ErrorForCode(resp.ErrorCode)
	}
	exchange(busy, paused)
	raw, err := rawFetch(0, newSession)
	must(t, err)
	wait.Equal(t, 3, sessions)

	exchange(busy) // franz-go stops fetching while it has records that nobody takes
	time.Sleep(12 * time.Minute)
	wait.Equal(t, 1, sessions)
	if _, err := rawFetch(raw, 1); err != kerr.FetchSessionIDNotFound {
		t.Errorf("a fetch in an expired session got %v", err)
	}

	exchange(busy, paused)
	wait.Equal(t, 2, sessions)
	if b, p := busyLog.evictions.Load(), pausedLog.evictions.Load(); b != 0 || p != 1 {
		t.Errorf("the busy consumer has lost %d sessions, and the paused one %d; want 0 and 1", b, p)
	}
}

// evictionLog counts how often franz-go reports that its session is gone.
type evictionLog struct{ evictions atomic.Int32 }

func (*evictionLog) Level() kgo.LogLevel { return kgo.LogLevelInfo }

func (l *evictionLog) Log(_ kgo.LogLevel, message string, _ ...any) {
	if strings.Contains(message, "SessionIDNotFound") {
		l.evictions.Add(1)
	}
}
