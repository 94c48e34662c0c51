package txn

import (
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/testkit/effort"
)

// TestRandom makes producers with old and new clients perform random operations on three
// transactional ids, while markers fail, transaction.version changes, and other brokers take over.
// It checks that
//
//   - a shard that was rebuilt from the log has the same state,
//   - a producer id and epoch has only one outcome in each partition, and only after it was
//     decided,
//   - epochs never decrease or become negative, and
//   - every transaction ends eventually.
func TestRandom(t *testing.T) {
	for seed := range effort.Seeds[uint64](300) {
		r := rand.New(rand.NewPCG(seed, 1))
		h := history{world: newWorld(t, int16(r.IntN(3))), r: r, outcome: map[outcome]bool{}, latest: map[string]producer{}}
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			h.t = t
			for range 200 {
				h.step()
				h.compare()
			}
			h.settle()
		})
	}
}

type history struct {
	*world
	r        *rand.Rand
	known    [3][2]producer // the state of two clients for each transactional id
	outcome  map[outcome]bool
	latest   map[string]producer
	inFlight []Markers
}

type outcome struct {
	producer
	partition kafka.TopicPartition
}

func (h *history) step() {
	n, client := h.r.IntN(3), h.r.IntN(2)
	id, p := fmt.Sprint("id-", n), &h.known[n][client]
	if *p == (producer{}) {
		*p = nobody
	}
	version := int16(4 + h.r.IntN(2))
	switch k := h.r.IntN(20); {
	case k < 3:
		as := *p
		if h.r.IntN(2) == 0 {
			as = nobody
		}
		if got, err := h.init(id, as); err == nil {
			*p = got
		}
	case k < 9:
		h.check(h.add(id, *p, 2*(version/5), int32(h.r.IntN(4))))
	case k < 14:
		got, err := h.end(id, *p, version, h.r.IntN(2) == 0)
		h.check(err)
		if err == nil && version == newClient {
			*p = got
		}
	case k < 17:
		h.deliver()
	case k == 17:
		h.Wait(time.Duration(h.r.IntN(90)) * time.Second)
		h.feed()
	case k == 18 && h.r.IntN(4) == 0:
		h.setVersion(int16(h.r.IntN(3)))
	case k == 18:
		if t := h.Shard.byID[id]; t != nil && !t.preparing() && t.value.ProducerEpoch < 32000 {
			v := *t.value // as if the producer had been running for a long time
			v.ProducerEpoch = math.MaxInt16 - kafka.ProducerEpoch(1+h.r.IntN(5))
			h.put(id, v)
		}
	default:
		h.Restart() // another broker takes over; markers from the old one may still arrive
	}
}

func (h *history) check(err error) {
	if code(err) == kerr.UnknownServerError.Code {
		h.t.Fatal(err)
	}
}

// deliver writes some of the markers in flight, in random order.
func (h *history) deliver() {
	h.inFlight = append(h.inFlight, h.Shard.TakeMarkers()...)
	for range min(len(h.inFlight), 1+h.r.IntN(3)) {
		i := h.r.IntN(len(h.inFlight))
		m := h.inFlight[i]
		h.inFlight = append(h.inFlight[:i], h.inFlight[i+1:]...)
		errs := make([]error, len(m.Partitions))
		for j, p := range m.Partitions {
			if h.r.IntN(4) == 0 {
				errs[j] = kerr.NotLeaderOrFollower
				continue
			}
			o := outcome{producer{m.Producer, m.Epoch}, p}
			if was, ok := h.outcome[o]; ok && was != m.Committed && m.Version >= 2 {
				h.t.Fatalf("the outcome of %+v was %v and is %v", o, was, m.Committed)
			}
			h.outcome[o] = m.Committed
		}
		h.written(m, errs)
	}
}

// compare compares the shard with one loaded from the log.
func (h *history) compare() {
	h.t.Helper()
	other := h.Rebuild()
	if len(other.byID) != len(h.Shard.byID) {
		h.t.Fatalf("%d transactional ids, and %d in the log", len(h.Shard.byID), len(other.byID))
	}
	for id, t := range h.Shard.byID {
		if !reflect.DeepEqual(t.value, other.byID[id].value) {
			h.t.Fatalf("%s is\n%+v, and in the log\n%+v", id, t.value, other.byID[id].value)
		}
		now, before := producer{t.value.ProducerID, t.value.ProducerEpoch}, h.latest[id]
		if now.epoch < 0 || now.id < before.id || (now.id == before.id && now.epoch < before.epoch) {
			h.t.Fatalf("%s belonged to %v and belongs to %v now", id, before, now)
		}
		h.latest[id] = now
	}
}

// settle advances the clock until all transactions have ended.
func (h *history) settle() {
	for range 1000 {
		h.deliver()
		h.Wait(time.Second)
		h.feed()
	}
	for id, t := range h.Shard.byID {
		if t.state() != Empty && t.state() != CompleteCommit && t.state() != CompleteAbort {
			h.t.Errorf("%s is still %v", id, t.state())
		}
	}
}

// TestExpired tests that transactional ids expire after a week, but not during a transaction.
func TestExpired(t *testing.T) {
	w := newWorld(t, 2)
	w.begin("done", CompleteCommit, 5)
	w.begin("empty", Empty, 5)
	w.begin("prepared", PrepareCommit, 5)
	w.Wait(6 * 24 * time.Hour)
	w.begin("young", CompleteAbort, 5)
	w.Shard.TakeMarkers()
	w.Wait(25 * time.Hour)
	if got := w.Shard.ids(); !reflect.DeepEqual(got, []string{"prepared", "young"}) {
		t.Errorf("left are %v", got)
	}
	if got := w.Rebuild().ids(); len(got) != 2 {
		t.Errorf("in the log are %v", got)
	}
}

// TestFailedAppend tests that a failed append is retried if no client would do so.
func TestFailedAppend(t *testing.T) {
	w := newWorld(t, 2)
	w.begin("x", Ongoing, 5)
	w.Now = w.Now.Add(80 * time.Second)
	w.Shard.Tick(w.Now) // discard the result
	w.Wait(11 * time.Second)
	if w.state("x") != PrepareAbort {
		t.Fatalf("the state is %v", w.state("x"))
	}
	m := w.Shard.TakeMarkers()[0]
	lost := w.Shard.MarkersWritten(w.Now, 1, &m, make([]error, 1))
	if len(lost.Records) != 1 {
		t.Fatalf("%+v", lost)
	}
	w.Wait(2 * time.Second)
	if w.state("x") != CompleteAbort {
		t.Errorf("the state is %v", w.state("x"))
	}
}

// A sorted list of all ids would show in the allocations.
func TestSweepListsNoOtherIDs(t *testing.T) {
	w := newWorld(t, 2)
	allocations := func() float64 { return testing.AllocsPerRun(100, func() { w.Shard.sweep(w.Now) }) }
	empty := allocations()
	for i := range 100 {
		w.begin(fmt.Sprint(i), Empty, 5)
	}
	if many := allocations(); many > empty {
		t.Errorf("%v allocations without ids, and %v with 100", empty, many)
	}
}
