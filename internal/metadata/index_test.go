package metadata

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/schema"
)

// TestIndexEqualsScan replays random records, also such as no controller would write.
func TestIndexEqualsScan(t *testing.T) {
	for seed := range uint64(4) {
		random := rand.New(rand.NewPCG(seed, 0))
		broker := func() int32 { return random.Int32N(1 + random.Int32N(40)) } // some are rare
		brokers := func() (ids []int32) {
			for range random.IntN(3) {
				ids = append(ids, broker())
			}
			return ids
		}
		favorite := kafka.BrokerID(0)
		classify := func(p *Partition) (traits Traits) {
			for bit, has := range []bool{p.Leader == favorite, p.Leader == kafka.NoBroker, len(p.ELR) > 0} {
				if has {
					traits |= 1 << (3 * bit)
				}
			}
			return traits
		}
		d := NewDelta(Empty())
		x := d.NewIndex(classify)
		for step := range 200 {
			n := random.IntN(12)
			topic := d.Image().TopicByID(id(n))
			switch kind := random.IntN(20); {
			case topic == nil:
				replay(t, d, &schema.TopicRecord{Name: fmt.Sprint(random.IntN(100), "-", n), TopicID: id(n)})
			case kind < 6:
				for range random.IntN(200) {
					r := partition(n, random.IntN(300), append(brokers(), broker())...)
					r.EligibleLeaderReplicas = brokers()
					replay(t, d, r)
				}
			case kind < 12:
				for number := range topic.Partitions() {
					replay(t, d, change(n, int(number), func(r *schema.PartitionChangeRecord) {
						r.Leader, r.Replicas, r.ISR, r.EligibleLeaderReplicas = broker()-2, brokers(), brokers(), brokers()
					}))
				}
			case kind < 14:
				replay(t, d, &schema.RemoveTopicRecord{TopicID: id(n)})
			case kind == 14:
				replay(t, d, &schema.ClearElrRecord{})
			case kind == 15:
				d.Apply()
			case kind == 16:
				changed := []kafka.BrokerID{favorite, kafka.BrokerID(broker())}
				favorite = changed[1]
				x.Reclassify(1, changed)
			case !d.InTransaction():
				replay(t, d, schema.NewBeginTransactionRecord())
			case kind == 17:
				replay(t, d, &schema.EndTransactionRecord{})
			default:
				replay(t, d, &schema.AbortTransactionRecord{})
			}
			for _, s := range []Selection{
				{Brokers: brokerIDs(brokers())}, {Brokers: []kafka.BrokerID{20, 25, 30, 20}},
				{Traits: 1 << (3 * random.IntN(3))}, {Traits: Traits(random.Uint32()), Brokers: brokerIDs(brokers())},
			} {
				if err := compareWithScan(x, s); err != nil {
					t.Fatalf("seed %d, step %d, %+v: %v", seed, step, s, err)
				}
			}
		}
		for _, topic := range slices.Collect(d.Image().Topics()) {
			replay(t, d, &schema.RemoveTopicRecord{TopicID: topic.ID})
		}
		if len(x.numbers) > 0 || len(x.byBroker) > 0 || len(x.topics) > 12 {
			t.Errorf("seed %d: deleted topics have left %d numbers of %d, and brokers %v", seed, len(x.numbers), len(x.topics), x.Brokers())
		}
	}
}

func compareWithScan(x *Index, s Selection) error {
	var got []Selected
	for p := range x.Select(s) {
		got = append(got, *p)
	}
	all := map[kafka.BrokerID]bool{}
	var n int32
	var p Partition // outside of the loops, because it escapes
	for t := range x.delta.Image().Topics() {
		for n, p = range t.Partitions() {
			selected := x.classify(&p)&s.Traits != 0
			for _, ids := range [][]kafka.BrokerID{p.Replicas, p.ISR, p.ELR, {p.Leader}} {
				for _, b := range ids {
					all[b], selected = true, selected || slices.Contains(s.Brokers, b)
				}
			}
			if !selected {
				continue
			}
			if len(got) == 0 || got[0].Topic != t || got[0].ID != n || !got[0].Equal(&p) {
				return fmt.Errorf("%s-%d is not the next partition", t.Name, n)
			}
			got = got[1:]
		}
	}
	if len(got) > 0 {
		return fmt.Errorf("%s-%d is selected too", got[0].Topic.Name, got[0].ID)
	}
	delete(all, kafka.NoBroker)
	if want := slices.Sorted(maps.Keys(all)); !slices.Equal(x.Brokers(), want) {
		return fmt.Errorf("brokers %v, want %v", x.Brokers(), want)
	}
	return nil
}

// A controller's Delta shares the topics of a committed image, but only if that is level with it.
func TestShare(t *testing.T) {
	working, committed := NewDelta(Empty()), NewDelta(Empty())
	x, img := working.NewIndex(func(*Partition) Traits { return 0 }), working.Image()
	at := Provenance{Epoch: 1}
	write := func(records ...schema.Record) *Image {
		t.Helper()
		for _, r := range records {
			at.Offset++
			if err := errors.Join(working.Replay(at, r), committed.Replay(at, r)); err != nil {
				t.Fatal(err)
			}
		}
		working.DropChanges()
		image, _ := committed.Apply()
		return image
	}
	f := func(image *Image, wantShared bool) {
		t.Helper()
		working.Share(image)
		if shared := img.Topic("a") == image.Topic("a"); shared != wantShared || working.Image() != img {
			t.Fatalf("shared is %v, want %v", shared, wantShared)
		}
		if err := compareWithScan(x, Selection{Brokers: []kafka.BrokerID{1}}); err != nil {
			t.Fatal(err)
		}
	}
	lead := func(leader int32) schema.Record {
		return change(1, 0, func(r *schema.PartitionChangeRecord) { r.Leader = leader })
	}
	first := write(&schema.TopicRecord{Name: "a", TopicID: id(1)}, partition(1, 0, 1, 2))
	f(first, true)
	second := write(lead(2))
	if p, _ := first.Topic("a").Partition(0); p.Leader != 1 {
		t.Fatal("a record has changed the shared image")
	}
	f(first, false)
	otherLog := *second
	otherLog.provenance.Epoch++
	f(&otherLog, false)
	f(write(&schema.TopicRecord{Name: "b", TopicID: id(2)}, partition(2, 0, 1), &schema.RemoveTopicRecord{TopicID: id(2)}), true)
}
