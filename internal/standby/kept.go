package standby

// This file has what a pair does with the topics that a cluster keeps after their deletion.
//
// If the source restores such a topic, the standby revives its kept logs. That is a restoration
// like any other, except that the source ends the open transactions. The logs may differ from the
// source's, and find that out by their leader epochs.
//
// A promotion can't rewrite kept logs, because they are closed and have no leader. So its cut stays
// in the list pair.KeptCuts, and the first leader of a restored partition applies it.

import (
	"slices"

	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/cut"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/metadata/undelete"
)

// Revival has the copies from which a standby revives a topic.
type Revival struct {
	undelete.Deletion
	// Sources names, for each partition, the kept log whose broker will lead.
	Sources []undelete.Source
}

// Revives reports whether a cluster keeps a topic that a catalog has again.
func Revives(img *metadata.Image, t describe.Topic) bool {
	return !t.Tiered && img.TopicByID(t.ID) == nil && undelete.Has(img, t.ID)
}

// keptOf returns the names under which a cluster keeps topics that a source may have. A catalog
// doesn't list the source's kept topics, so all count in a cluster that has been in a pair.
func keptOf(img *metadata.Image, c *describe.Catalog) (names []string) {
	live, wasInPair := c.ByID(), pair.Of(img).FirstLeaderEpoch > 0
	for t := range undelete.All(img) {
		if !t.Restoring && (wasInPair || live[t.ID] != nil) {
			names = append(names, t.Name)
		}
	}
	slices.Sort(names)
	return names
}

// keptCopies returns the names of the topics that a cluster has deleted as a standby, and keeps.
func keptCopies(img *metadata.Image) (names []string) {
	for t := range undelete.All(img) {
		if t.AtLeast > 0 && !t.Restoring {
			names = append(names, t.Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// NeedsKept reports whether the next step needs View.KeptTopics.
func (v *View) NeedsKept() bool {
	if v.State.Role != pair.Standby {
		return v.State.Role == pair.Promoting
	}
	revives := func(t describe.Topic) bool { return Revives(v.Image, t) }
	return undelete.Any(v.Image) && MayCopyFrom(v.Peer, v.State) && slices.ContainsFunc(v.Peer.Catalog.Topics, revives)
}

// revivals plans the revivals for the source's catalog. A topic waits while the only copies of a
// partition may be on brokers that don't answer, because these would be erased.
func (v *View) revivals() (ready []Revival, waiting map[kafka.TopicID][]kafka.BrokerID) {
	waiting = map[kafka.TopicID][]kafka.BrokerID{}
	for _, t := range v.Peer.Catalog.Topics {
		if !Revives(v.Image, t) {
			continue
		}
		i := slices.IndexFunc(v.KeptTopics, func(f undelete.Found) bool { return f.ID == t.ID })
		if i < 0 {
			waiting[t.ID] = nil
			continue
		}
		f := &v.KeptTopics[i]
		sources, _ := f.Plan()
		if away := awaitedBrokers(v.Image, f, sources); away != nil {
			waiting[t.ID] = away
		} else {
			ready = append(ready, Revival{f.Deletion(), sources})
		}
	}
	return ready, waiting
}

func awaitedBrokers(img *metadata.Image, f *undelete.Found, sources []undelete.Source) (away []kafka.BrokerID) {
	for n, s := range sources {
		mayLoseRecords := s.Missing || (f.AtLeast == undelete.ForGood && !s.Complete)
		for _, id := range f.Partitions[n].Replicas {
			if mayLoseRecords && img.Broker(id) != nil && !slices.Contains(f.Answered, id) {
				away = append(away, id)
			}
		}
	}
	slices.Sort(away)
	return slices.Compact(away)
}

// catalogToCopy returns the source's catalog without the topics that wait.
func (v *View) catalogToCopy() (*describe.Catalog, []Revival) {
	ready, waiting := v.revivals()
	if len(waiting) == 0 {
		return v.Peer.Catalog, ready
	}
	c := *v.Peer.Catalog
	c.Topics = slices.DeleteFunc(slices.Clone(c.Topics), func(t describe.Topic) bool { _, waits := waiting[t.ID]; return waits })
	return &c, ready
}

// describeRevivals names the brokers that topics wait for.
func (v *View) describeRevivals() (out []string) {
	_, waiting := v.revivals()
	for _, t := range v.Peer.Catalog.Topics {
		if away := waiting[t.ID]; away != nil {
			add(&out, "Topic %s is not copied, because its kept logs may be on brokers %v, which don't answer. Start them. "+
				"To give those logs up, run highwater undelete --purge here.", t.Name, away)
		}
	}
	return out
}

// KeptCuts decodes the list pair.KeptCuts. The oldest cut comes first.
func KeptCuts(img *metadata.Image) (cuts []cut.Kept) {
	pair.KeptCuts.Decode(img, &cuts)
	return cuts
}

// keptCutsWith returns that list with one more cut, and without those that no topic needs. The last
// one always stays, because the former primary may need it.
func keptCutsWith(img *metadata.Image, next cut.Kept) []cut.Kept {
	earlier := slices.DeleteFunc(KeptCuts(img), func(c cut.Kept) bool { return c.Epoch >= next.Epoch })
	needed := map[kafka.LeaderEpoch]bool{}
	for t := range undelete.All(img) {
		if c := cut.KeptFor(earlier, t.Epoch); c != nil {
			needed[c.Epoch] = true
		}
	}
	return append(slices.DeleteFunc(earlier, func(c cut.Kept) bool { return !needed[c.Epoch] }), next)
}

// forKept returns what a kept log needs of a cut.
func forKept(c *cut.Cut, epoch kafka.LeaderEpoch) cut.Kept {
	return cut.Kept{Epoch: epoch, Cut: cut.Cut{Window: c.Window, Transactions: c.Transactions, Groups: c.Groups, Bounds: c.Bounds}}
}

// keptForks returns the receipt's entries for kept topics. Their groups must not be ahead of the
// logs either, if these are restored.
func (v *View) keptForks() (forks []pair.Fork) {
	for _, f := range v.KeptTopics {
		sources, _ := f.Plan()
		for n, s := range sources {
			id := kafka.TopicIDPartition{TopicID: f.ID, Partition: int32(n)}
			if !s.Missing {
				forks = append(forks, pair.Fork{TopicIDPartition: id, EndOffset: s.End, LastEpoch: s.LastEpoch, SourceHighWatermark: kafka.NoOffset, TopicDeleted: true})
			}
		}
	}
	return forks
}

// ReceiptOf returns the forks of the last promotion, without those of kept topics.
func ReceiptOf(img *metadata.Image) []pair.Fork {
	return slices.DeleteFunc(pair.Receipt.Read(img), func(f pair.Fork) bool { return f.TopicDeleted })
}
