package api

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
)

func TestProduceBeforeTheElectionIsApplied(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", 2, 2, 1)
	var applied func()
	w.AfterMetadata = func(done func()) { applied = done }
	send := func(partition int32, meanwhile func()) (code int16, waited bool) {
		r, p := w.begin(w.Broker.Produce, produceOf(13, 1, to{1, "a", partition, batchOf(t, "x")}))
		if p != nil {
			if p.Resume == nil || !p.Deadline.Equal(w.now.Add(leadershipWait)) {
				t.Fatalf("later requests could overtake this one, or it could wait for too long: %+v", p)
			}
			meanwhile()
		}
		finish(r, p)
		return answer(t, r, kmsg.NewPtrProduceResponse()).Topics[0].Partitions[0].ErrorCode, p != nil
	}

	if code, waited := send(0, func() { w.lead(1, 0, 1); applied() }); code != 0 || !waited || w.end("a") != 1 {
		t.Errorf("elected meanwhile: error code %d, waited %v, log end %d", code, waited, w.end("a"))
	}
	if code, waited := send(0, func() {}); code != 0 || waited {
		t.Errorf("the leader: error code %d, waited %v", code, waited)
	}
	if code, waited := send(1, func() {}); code != kerr.NotLeaderOrFollower.Code || !waited {
		t.Errorf("the metadata never arrives: error code %d, waited %v", code, waited)
	}
	w.AfterMetadata = func(done func()) { done() }
	if code, waited := send(1, func() {}); code != kerr.NotLeaderOrFollower.Code || waited {
		t.Errorf("the metadata is up to date: error code %d, waited %v", code, waited)
	}
}

// TestRefusalNamesTheNewLeader sends a request after the replica has resigned, but before the image
// for clients has changed.
func TestRefusalNamesTheNewLeader(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", 1, 1, 2)
	old := w.set.Image()
	w.Image = func() *metadata.Image { return old }
	w.lead(1, 0, 2)
	resp := w.produce(produceOf(13, 1, to{1, "a", 0, batchOf(t, "x")}))
	if p := resp.Topics[0].Partitions[0]; p.CurrentLeader.LeaderID != 2 || p.CurrentLeader.LeaderEpoch != 1 || len(resp.Brokers) != 1 {
		t.Errorf("%+v, endpoints %+v", p, resp.Brokers)
	}
}

// TestEarlyProduceBeginsTransaction waits twice: for the election, and then for the coordinator.
func TestEarlyProduceBeginsTransaction(t *testing.T) {
	b := newBank(t)
	producer := b.init("x")
	b.lead(1, 0, 2)
	b.AfterMetadata = func(func()) {}
	r, p := b.begin(b.world.Broker.Produce, b.produceIn("x", producer.ProducerID, 0, 0, 12))
	b.lead(1, 0, 1)
	finish(r, p)
	if code := answer(t, r, kmsg.NewPtrProduceResponse()).Topics[0].Partitions[0].ErrorCode; code != 0 || b.asked != 1 {
		t.Errorf("error code %d after %d questions to the coordinator", code, b.asked)
	}
}

// The partitions of a request that has waited are looked up again, and each keeps its own records.
func TestTopicsChangeWhileProduceWaits(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", 1, 2, 1)
	w.AfterMetadata = func(func()) {}
	r, p := w.begin(w.Broker.Produce, produceOf(9, 1,
		to{1, "a", 0, batchOf(t, "x")}, to{2, "b", 0, batchOf(t, "y", "z")}, to{3, "c", 0, batchOf(t, "x")}))
	w.remove(1)
	w.topic(2, "b", 1, 1)
	w.topic(3, "c", 1, 1)
	finish(r, p)
	got := answer(t, r, kmsg.NewPtrProduceResponse()).Topics[0].Partitions[0].ErrorCode
	if got != kerr.UnknownTopicOrPartition.Code || w.end("b") != 2 || w.end("c") != 1 {
		t.Errorf("error code %d for the deleted topic; the new ones end at %d and %d", got, w.end("b"), w.end("c"))
	}
}
