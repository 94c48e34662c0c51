package controller

import (
	"iter"
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
)

// checkIndex compares the index with a scan, for each trait and each broker.
func (k *cluster) checkIndex(t interface{ Fatalf(string, ...any) }) {
	compare := func(what string, n int, found iter.Seq[*metadata.Selected], wanted func(*metadata.Partition) bool) {
		var got, want []kafka.TopicPartition
		for p := range found {
			got = append(got, kafka.TopicPartition{Topic: p.Topic.Name, Partition: p.ID})
		}
		for topic := range k.c.Image().Topics() {
			for id, p := range topic.Partitions() {
				if wanted(&p) {
					want = append(want, kafka.TopicPartition{Topic: topic.Name, Partition: id})
				}
			}
		}
		if !slices.Equal(got, want) {
			t.Fatalf("%s %d: the index has %v, and a scan finds %v", what, n, got, want)
		}
	}
	for trait := noLeader; trait <= inWorseRack; trait <<= 1 {
		compare("trait", int(trait), k.c.having(trait), func(p *metadata.Partition) bool { return k.c.traitsOf(p)&trait != 0 })
	}
	for b := range k.c.Image().Brokers() {
		compare("broker", int(b.ID), k.c.involving(b.ID), func(p *metadata.Partition) bool {
			return p.HasReplica(b.ID) || slices.Contains(p.ELR, b.ID)
		})
	}
}

// An empty broker's events and the periodic decisions have nothing to read in a healthy cluster.
func TestHealthyPartitionsAreNotSelected(t *testing.T) {
	k := newCluster(t, bootstrap(33))
	k.run(1, 2, 3)
	k.create("a", 100, 3)
	k.run(4)
	for p := range k.c.index.Select(metadata.Selection{Traits: ^metadata.Traits(0), Brokers: []kafka.BrokerID{4}}) {
		t.Fatalf("partition %d has the traits %b", p.ID, k.c.traitsOf(&p.Partition))
	}
}

// share lets the working state use a replayed image. No decision may see a difference, not even in
// the fields that no record stores.
func (k *cluster) share(t interface{ Fatalf(string, ...any) }) {
	committed := k.replayed()
	if !metadata.Equal(k.c.Image(), committed) {
		t.Fatalf("the working state differs from the replayed one")
	}
	for topic := range k.c.Image().Topics() {
		for id, p := range topic.Partitions() {
			if q, _ := committed.Topic(topic.Name).Partition(id); p.CleanSince != q.CleanSince || p.LastUnclean != q.LastUnclean {
				t.Fatalf("%s-%d is %+v, and %+v after a replay", topic.Name, id, p, q)
			}
		}
	}
	k.c.Share(committed)
	for topic := range committed.Topics() {
		if k.c.Image().Topic(topic.Name) != topic {
			t.Fatalf("topic %s isn't shared", topic.Name)
		}
	}
}
