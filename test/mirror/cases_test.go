//go:build integration

package mirror

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// The tests in this file repeat problems that users of Java's MirrorMaker have reported.

var (
	restarts  = flag.Int("restarts", 3, "how often TestCheckpointsNeverGoBack kills the mirror")
	refreshes = flag.Int("refreshes", 5, "for how many refreshes of the topics the tests look for circles")
)

// TestCheckpointsNeverGoBack kills the mirror while a group works through a long backlog. A mirror
// that translates before it has read all offset syncs again would send the group back.
func TestCheckpointsNeverGoBack(t *testing.T) {
	t.Parallel()
	b := newBed(t, atLeastOnce, 1)
	b.a.createTopic(orders, partitions)
	l := b.link(b.a, orders, b.b, "A."+orders)
	mirror := b.startMirror()
	for i := range 100 {
		b.a.produce(orders, 100, fmt.Sprint(i))
		if i%10 == 0 {
			l.awaitCopy()
		}
	}
	stopLoad, stopGroup := b.a.load(), b.a.follow(10)
	for range *restarts {
		// Three rounds of checkpoints give the mirror time to save its positions. Without them, the
		// next process would copy the backlog again, and need no old syncs.
		for range 3 {
			l.awaitCheckpoint(readers)
		}
		must.Succeed(t, mirror.Kill())
		mirror = b.startMirror()
		l.awaitProgress()
	}
	l.awaitCheckpoint(readers)
	stopLoad()
	stopGroup()
	l.verify()
	checkpoints, synced := l.verifyOffsets(readers)
	for kind, translations := range map[string][]translation{"checkpoint": checkpoints, "commit on the target": synced} {
		before := map[int32]translation{}
		for _, c := range translations {
			if c.downstream < before[c.partition].downstream {
				t.Errorf("the %s %+v follows %+v", kind, c, before[c.partition])
			}
			before[c.partition] = c
		}
	}
}

// TestNoCircles copies one topic in both directions. Heartbeats are copied whatever the filter
// says, but no copy may return to the cluster that it came from.
func TestNoCircles(t *testing.T) {
	t.Parallel()
	b := newBed(t, atLeastOnce, 1, "B->A.enabled=true", "topics=dev")
	for _, c := range []*cluster{b.a, b.b} {
		c.createTopic("dev", 1)
		c.createTopic("other", 1)
		c.produce("dev", 10, c.alias)
	}
	b.startMirror()
	awaitRefreshes(b)
	for c, other := range map[*cluster]*cluster{b.a: b.b, b.b: b.a} {
		b.link(other, "dev", c, other.alias+".dev").verify()
		want := []string{"dev", "other", "heartbeats"}
		for _, name := range []string{"%s.dev", "%s.heartbeats", "%s.checkpoints.internal",
			"mm2-configs.%s.internal", "mm2-offsets.%s.internal", "mm2-status.%s.internal", "mm2-offset-syncs.%s.internal"} {
			want = append(want, fmt.Sprintf(name, other.alias))
		}
		slices.Sort(want)
		wait.For(t, "the topics of "+c.alias, func() error {
			topics, err := c.topics()
			return errors.Join(err, differ("topics", want, slices.Sorted(maps.Keys(topics))))
		})
	}
}

// awaitRefreshes waits until the mirror has looked for new topics several times. It does that as
// often as it writes a heartbeat.
func awaitRefreshes(b *bed) {
	b.t.Helper()
	for n := range *refreshes {
		wait.For(b.t, "a copied heartbeat", func() error {
			if copied := len(b.b.mustRecords("A.heartbeats")); copied <= n {
				return fmt.Errorf("there are %d", copied)
			}
			return nil
		})
	}
}

// TestIdentityPolicy checks that topics and a group's offsets keep their names, that heartbeats
// still get a prefix, and that nothing flows back.
func TestIdentityPolicy(t *testing.T) {
	t.Parallel()
	b := newBed(t, atLeastOnce, 1, "replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy")
	b.a.createTopic("t", 3)
	b.a.produce("t", 300, "v")
	b.a.mustCommit("g", "t", 10, 20, 30)
	b.startMirror()
	awaitRefreshes(b)
	b.b.awaitTopic("t", topicShape{Partitions: 3})
	l := b.link(b.a, "t", b.b, "t")
	l.verify()
	if checkpoints, _ := l.verifyOffsets("g"); len(checkpoints) == 0 {
		t.Error("no checkpoint has the topic's own name")
	}
	if n := len(b.a.mustRecords("t")); n != 300 {
		t.Errorf("the source has %d records, want the 300 that were written", n)
	}
}

// TestHoles translates random offsets of topics in which markers or compaction have left offsets
// without records. No translation may skip a record, or repeat more than offset.lag.max and one
// batch.
func TestHoles(t *testing.T) {
	t.Parallel()
	const records, batch, groups = 3000, 3, 10
	inBothModes(t, func(t *testing.T, m mode) {
		rng := random(t)
		const backoff = "log.cleaner.backoff.ms=200"
		b := bedOf(newCluster(t, "A", peer.Highwater, 1, backoff), newCluster(t, "B", peer.Highwater, 1), m)
		b.a.createTopic("markers", 1)
		b.a.createTopic("compacted", 1, "segment.ms=60000")
		producer, err := b.a.NewClient(kgo.TransactionalID("markers"))
		must.Succeed(t, err)
		defer producer.Close()
		var txn, table []*kgo.Record
		keys, old := map[int]bool{}, time.Now().Add(-time.Hour)
		for i := range records {
			txn = append(txn, &kgo.Record{Topic: "markers", Value: fmt.Append(nil, i)})
			if len(txn) == batch {
				must.Succeed(t, transact(t.Context(), producer, kgo.TryCommit, txn...))
				txn = nil
			}
			key := rng.IntN(records / 3)
			r := &kgo.Record{Topic: "compacted", Key: fmt.Append(nil, key), Timestamp: old}
			if i%7 != 0 {
				r.Value = fmt.Append(nil, i)
			}
			table, keys[key] = append(table, r), true
		}
		b.a.write(table...)
		b.a.produce("compacted", 1, "begins a new segment")
		b.a.alterTopic("compacted", "cleanup.policy=compact")
		wait.For(t, "compaction", func() error { return differ("records", len(keys)+1, len(b.a.mustRecords("compacted"))) })
		first := b.a.mustRecords("compacted")[0].Offset // a group before it gets no checkpoint
		for g := range groups {
			b.a.mustCommit(fmt.Sprint("group-", g), "markers", rng.Int64N(records+records/batch))
			b.a.mustCommit(fmt.Sprint("group-", g), "compacted", first+rng.Int64N(records-first))
		}

		b.startMirror()
		for _, topic := range []string{"markers", "compacted"} {
			l := b.link(b.a, topic, b.b, "A."+topic)
			l.verify()
			for g := range groups {
				wait.For(t, "a close translation", func() error {
					checkpoints, _ := l.verifyOffsets(fmt.Sprint("group-", g))
					if len(checkpoints) == 0 {
						return errors.New("there is no checkpoint")
					}
					c := checkpoints[len(checkpoints)-1]
					if again := below(l.source.entries[0], c.upstream) - below(l.copy.entries[0], c.downstream); again > lagMax+batch {
						return fmt.Errorf("the checkpoint %+v repeats %d records", c, again)
					}
					return nil
				})
			}
		}
	})
}
