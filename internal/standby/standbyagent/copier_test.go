package standbyagent

import (
	"slices"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/replica/replicatest"
	"github.com/highwater/highwater/internal/partition/wire"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/standby"
)

func TestHasGap(t *testing.T) {
	f := func(records []byte, next kafka.Offset, compacted, want bool) {
		t.Helper()
		if got := hasGap(records, next, compacted); got != want {
			t.Errorf("got %t, want %t", got, want)
		}
	}
	b := recordtest.Batch(t, recordtest.Plain(), 0, "a", "b")
	b.SetBaseOffset(5)
	f(b, 5, true, false)
	f(b, 6, true, false)
	f(b, 4, false, true)
	f(b[:len(b)-1], 4, true, false)

	const magicPosition = 16
	b[magicPosition] = 1
	f(b, 5, true, true)
	f(b, 5, false, false)

	later := recordtest.Batch(t, recordtest.Plain(), 0, "c")
	later.SetBaseOffset(6)
	f(slices.Concat(b, later), 5, false, false)
	later.SetBaseOffset(7)
	f(slices.Concat(b, later), 5, false, true)
}

// copyWorld is a standby whose broker 1 copies a topic from the source's broker 7.
type copyWorld struct {
	*Copier
	now time.Time
}

func newCopyWorld(t testing.TB, partitions int32, fetch Fetch) *copyWorld {
	w, d := &copyWorld{now: time.Unix(1000, 0)}, metadatatest.NewDelta(t)
	var state pair.State
	state.Role, state.PeerIsKafka, state.Version = pair.Standby, true, 1
	metadatatest.Replay(t, d, state.Record(), metadatatest.Topic(1, "t"))
	topic := describe.Topic{ID: metadatatest.TopicID(1), Name: "t"}
	for n := range partitions {
		r := metadatatest.Partition(1, n, 1)
		r.LeaderEpoch, topic.Leaders = 1, append(topic.Leaders, describe.Leader{ID: 7})
		metadatatest.Replay(t, d, r)
	}
	image, _ := d.Apply()
	replicas := replica.NewSet(replicatest.Options(t, 1))
	replicas.Start(w.now, image)
	a := New(Options{ID: 1, Replicas: func() *replica.Set { return replicas }, Now: func() time.Time { return w.now }})
	a.Apply(image, true)
	a.known.peer = &standby.Answer{Lineage: standby.SameHistory, Brokers: []describe.Broker{{ID: 7}}, Catalog: &describe.Catalog{Topics: []describe.Topic{topic}}}
	w.Copier = a.NewCopier(7, fetch)
	return w
}

func TestCopierBecomesObsolete(t *testing.T) {
	f := func(change func(*known), obsolete, problem bool) {
		t.Helper()
		w := newCopyWorld(t, 1, func(string, *wire.FetchRequest) (*wire.FetchResponse, error) { return nil, errUnreached })
		w.Step()
		change(&w.a.known)
		for i := 0; i < 5 && !w.Obsolete(); i++ {
			w.now = w.now.Add(retryAfter)
			w.Step()
		}
		got := w.a.progressOf(kafka.TopicIDPartition{TopicID: metadatatest.TopicID(1)}).problem
		if w.Obsolete() != obsolete || (got != "") != problem {
			t.Errorf("obsolete: %t, problem: %q", w.Obsolete(), got)
		}
	}
	f(func(*known) {}, false, true)
	f(func(k *known) { k.peer = nil }, false, true)
	f(func(k *known) { k.peer.Catalog = new(describe.Catalog) }, false, false)
	f(func(k *known) { k.peer.Catalog, k.peer.Brokers = new(describe.Catalog), []describe.Broker{{ID: 8}} }, true, false)
	f(func(k *known) { k.state.Role = pair.Primary }, true, true)
}

// quietRound returns a round in which no partition has new records.
func quietRound(t testing.TB, partitions int32) func() {
	w := newCopyWorld(t, partitions, func(string, *wire.FetchRequest) (*wire.FetchResponse, error) {
		return &wire.FetchResponse{SessionID: 1}, nil
	})
	w.a.known.clocks = standby.Clocks{}
	w.assign(&w.a.known)
	for _, p := range w.parts {
		p.established.at = 1
	}
	w.Step()
	for _, p := range w.parts {
		p.last.HighWatermark = 0
	}
	return func() {
		if !w.Step() {
			t.Fatal("nothing was fetched")
		}
	}
}

func TestQuietPartitionsAllocateNothing(t *testing.T) {
	if few, many := testing.AllocsPerRun(10, quietRound(t, 1)), testing.AllocsPerRun(10, quietRound(t, 100)); many > few {
		t.Errorf("%v allocations with one partition, and %v with 100", few, many)
	}
}

func BenchmarkQuietRound(b *testing.B) {
	round := quietRound(b, 10_000)
	b.ReportAllocs()
	for b.Loop() {
		round()
	}
}
