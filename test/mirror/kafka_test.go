//go:build integration

package mirror

import (
	"flag"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/test/peer"
)

var replacements = flag.Int("replacements", 0, "how often one MirrorMaker replaces the other, in each mode; 0: twice, with exactly-once")

// TestInterchange lets Highwater's MirrorMaker and Java's replace each other during one copy. Each
// copies records and writes checkpoints before it gets SIGKILL or SIGTERM.
func TestInterchange(t *testing.T) {
	t.Parallel()
	if *replacements == 0 {
		interchange(t, exactlyOnce, 2)
		return
	}
	inBothModes(t, func(t *testing.T, m mode) { interchange(t, m, *replacements) })
}

func interchange(t *testing.T, m mode, replacements int) {
	rng := random(t)
	// With two tasks, Java leaves a transaction open under an ID that our one process doesn't have.
	b := newBed(t, m, 1, "tasks.max=2", "B.session.timeout.ms=6000")
	l, finish := b.loaded()
	took := map[peer.Software][]time.Duration{}
	for turn := 0; ; turn++ {
		software := []peer.Software{peer.Highwater, peer.Kafka}[turn%2]
		mirror := b.run(software, b.file(), "--clusters", "B")
		took[software] = append(took[software], l.awaitProgress())
		l.awaitCheckpoint(readers)
		if turn == replacements {
			break
		}
		pause(time.Duration(rng.Int64N(int64(time.Second))))
		if turn%4 < 2 {
			must.Succeed(t, mirror.Kill())
		} else {
			must.Succeed(t, mirror.Stop())
		}
		b.b.awaitMembers(workers, 0)
	}
	finish()
	t.Logf("%d replacements; from the start until the copy has caught up: Highwater %s; Java %s", replacements, spread(took[peer.Highwater]), spread(took[peer.Kafka]))
}

// TestKafkaClusters copies exactly once between two clusters of the real Kafka, with one kill.
func TestKafkaClusters(t *testing.T) {
	t.Parallel()
	b := bedOf(newCluster(t, "A", peer.Kafka, 1), newCluster(t, "B", peer.Kafka, 1), exactlyOnce, "offset.storage.partitions=3")
	l, finish := b.loaded()
	mirror := b.startMirror()
	l.awaitProgress()
	must.Succeed(t, mirror.Kill())
	b.startMirror()
	b.a.alterTopic(orders, "retention.ms=7200000")
	l.awaitProgress()
	b.b.awaitTopic(l.copy.topic, topicShape{partitions, map[string]string{"retention.ms": "7200000"}})
	finish()
}
