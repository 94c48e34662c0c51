package remote

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/replica/replicatest"
	"github.com/highwater/highwater/internal/partition/replication"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/tiered"
)

// newLeader is a broker that has begun to lead an empty tiered log in leader epoch 3.
type newLeader struct {
	*Manager
	task    *task
	topic   failingTopic
	now     time.Time
	started []func(context.Context) // by Options.Go
	asked   kafka.LeaderEpoch       // it wants an epoch above this one
}

func elect(t *testing.T, store tiered.Store, notes ...schema.Record) *newLeader {
	conf, err := config.NewBroker(config.NewProperties(map[string]string{
		"process.roles": "broker", "node.id": "1", "controller.listener.names": "C", "controller.quorum.voters": "9@localhost:9093",
	}))
	must.Succeed(t, err)
	l := &newLeader{now: time.Unix(1, 0)}
	var replicas *replica.Set
	l.Manager = New(Options{
		Config: func() *config.Broker { return conf }, Replicas: func() *replica.Set { return replicas }, Now: func() time.Time { return l.now },
		Reads: ReadOptions{Cache: conf.RemoteCache()}, Partitions: 1, Topic: &l.topic, Store: store, Warn: func(string, ...any) {},
		Go: func(f func(context.Context)) { l.started = append(l.started, f) }, HoldsDeletions: func(*metadata.Image) bool { return true },
	})
	t.Cleanup(l.Close)

	o := replicatest.Options(t, 1)
	o.Remote, o.Note = l.Manager, func(string, kafka.TopicPartition, error) {}
	o.Alter = func(_ *replica.Replica, c *replication.ISRChange) { l.asked = c.LogEpoch }
	o.Config = func(*metadata.Image, string) replica.TopicConfig {
		c := storage.DefaultConfig()
		c.Tier.Mode = storage.TierOn
		return replica.TopicConfig{Log: c, MinISR: 1}
	}
	delta, p := metadatatest.NewDelta(t), metadatatest.Partition(2, 0, 1)
	p.LeaderEpoch = 3
	metadatatest.Replay(t, delta, metadatatest.Topic(1, kafka.RemoteLogMetadata), metadatatest.Partition(1, 0, 2), metadatatest.Topic(2, "t"), p)
	metadatatest.Replay(t, delta, notes...)
	image, _ := delta.Apply()
	replicas = replica.NewSet(o)
	replicas.Start(l.now, image)
	l.task = l.plan(l.now)[0][0]
	return l
}

// electUncleanly is like elect, after a command that has accepted the loss.
func electUncleanly(t *testing.T) *newLeader {
	note := schema.NewConfigRecord()
	note.ResourceType, note.ResourceName = int8(safeguard.Notes.Type), safeguard.Notes.Name
	note.Name, note.Value = safeguard.NoteKey(safeguard.AcceptedLossNote, metadatatest.TopicID(2), 0), new("3")
	return elect(t, nil, note)
}

func (l *newLeader) list(s tiered.Segment) {
	s.Partition = l.task.id
	for _, s.State = range []tiered.State{tiered.CopyStarted, tiered.CopyFinished} {
		l.shards[0].catalog.Apply(tiered.Record{Segment: s})
	}
}

func (l *newLeader) rounds(t *testing.T, n int) {
	for range n {
		l.round(t.Context(), l.shards[0], []*task{l.task})
	}
}

func (l *newLeader) takesWrites() bool {
	h := l.task.replica.Hold()
	leads, _ := l.task.replica.Leads()
	return leads && !h.Comparing() && !h.Refuses()
}

// With the epoch and the offsets of an upload, new records would count as uploaded, and be dropped.
func TestUncleanLeaderRepeatsNoUploadedEpoch(t *testing.T) {
	f := func(uploaded kafka.LeaderEpoch, wantWrites bool, wantAsked kafka.LeaderEpoch) {
		t.Helper()
		l := electUncleanly(t)
		l.list(tiered.Segment{ID: kafka.UUID{1}, Last: 9, Size: 1, Epochs: []tiered.Epoch{{Epoch: uploaded}}})
		if l.takesWrites() {
			t.Errorf("uploads in epoch %d: it takes writes before it knows of them", uploaded)
		}
		l.rounds(t, 1)
		if l.takesWrites() != wantWrites || l.asked != wantAsked {
			t.Errorf("uploads in epoch %d: takes writes: %v; asks to pass epoch %d", uploaded, l.takesWrites(), l.asked)
		}
	}
	f(2, true, 0)
	f(3, false, 3)
	f(4, false, 4)
}

// The outage that has led to an unclean election may have hit the catalogue too.
func TestUncleanLeaderGoesOnWithoutCatalog(t *testing.T) {
	l := electUncleanly(t)
	l.topic.err = errors.New("no leader")
	l.rounds(t, quietFailures+1)
	if !l.takesWrites() {
		t.Error("it takes no writes")
	}
}

// Producers wait for the comparison, and a read-back may take minutes.
func TestComparisonDoesNotWaitForReadBacks(t *testing.T) {
	l := elect(t, nil)
	l.rounds(t, 1)
	for range 100 {
		l.confirmers.add(func(context.Context) {})
	}
	l.started, l.now = nil, l.now.Add(time.Hour)
	l.compareWithStore(l.task)
	for _, run := range l.started {
		run(t.Context())
	}
	if !l.takesWrites() {
		t.Error("it takes no writes")
	}
}

// One command often elects the leaders of the catalogue too, and they need a moment.
func TestUncleanLeaderCountsOnlyItsOwnAttempts(t *testing.T) {
	l := electUncleanly(t)
	l.topic.err = errors.New("no leader")
	for range 2 * quietFailures {
		l.round(t.Context(), l.shards[0], nil)
	}
	l.rounds(t, 1)
	if l.takesWrites() {
		t.Error("it takes writes after one attempt")
	}
}

// The catalogue may fail before or after it has shown the epoch. Kafka's controllers don't answer
// the request for a higher one.
func TestRepeatedEpochOutweighsOutage(t *testing.T) {
	f := func(reads ...error) {
		t.Helper()
		l := electUncleanly(t)
		l.list(tiered.Segment{ID: kafka.UUID{1}, Last: 9, Size: 1, Epochs: []tiered.Epoch{{Epoch: 3}}})
		for _, l.topic.err = range reads {
			l.rounds(t, quietFailures+1)
			l.task.replica.Tick(l.now.Add(time.Hour))
		}
		if l.takesWrites() || l.asked != 3 {
			t.Errorf("after %v: takes writes: %v; asks to pass epoch %d", reads, l.takesWrites(), l.asked)
		}
	}
	outage := errors.New("no leader")
	f(nil, outage)
	f(outage, nil)
	f(outage, nil, outage)
}
