package remote

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/replica/replicatest"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/tiered"
)

// failingTopic is an empty Topic whose reads return err.
type failingTopic struct {
	Topic
	err error
}

func (f *failingTopic) Read(context.Context, int32, Position) (Page, error) { return Page{}, f.err }

// A broker that can't read the Ownership begins no check, and would miss a contest.
func TestNoDeletionsWhileOwnershipIsUnreadable(t *testing.T) {
	conf, err := config.NewBroker(config.NewProperties(map[string]string{
		"process.roles": "controller", "node.id": "9", "listeners": "C://:9093", "controller.listener.names": "C", "controller.quorum.voters": "9@localhost:9093",
	}))
	must.Succeed(t, err)
	now, replicas, delta := time.Unix(0, 0), replica.NewSet(replicatest.Options(t, 1)), metadatatest.NewDelta(t)
	metadatatest.Replay(t, delta, metadatatest.Topic(1, kafka.RemoteLogMetadata), metadatatest.Partition(1, 0, 2))
	image, changes := delta.Apply()
	replicas.Apply(now, image, changes)
	topic := &failingTopic{err: errors.New("no leader")}
	m := New(Options{
		Config: func() *config.Broker { return conf }, Replicas: func() *replica.Set { return replicas }, Now: func() time.Time { return now },
		Reads: ReadOptions{Cache: conf.RemoteCache()}, Partitions: 1, Topic: topic, Warn: func(string, ...any) {},
	})
	defer m.Close()
	m.owning = owning{judged: true, checked: now}
	f := func(when string, rounds int, want bool) {
		t.Helper()
		for range rounds {
			m.round(t.Context(), m.shards[0], nil)
		}
		if got := m.mayDelete(tiered.Partition{Topic: "t"}); got != want {
			t.Errorf("%s: mayDelete returns %v", when, got)
		}
	}
	f("during a change of the leader", quietFailures, true)
	f("when that lasts", 1, false)
	topic.err = nil
	f("afterwards", 1, true)
}
