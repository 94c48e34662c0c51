package group

import (
	"strings"
	"time"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
)

// clampToForks returns the records that move offsets back to where a promoted standby's logs ended.
// Otherwise a consumer would skip the new records below its offset.
func (s *Shard) clampToForks() (out []coordinator.Record) {
	forks := pair.Index(pair.Receipt.Read(s.image))
	if forks == nil {
		return nil
	}
	for _, group := range sortedKeys(s.offsets.groups) {
		m := offsetMoves{s: s, group: group}
		for _, t := range s.offsets.groups[group] {
			for n, p := range t.all() {
				o := p.committed
				if !p.has() || !forks.Inherited(s.image.Topic(kafka.ConsumerOffsetsTopic), group, o.at) {
					continue
				}
				id, isKept := o.topic, s.isKept(t.name, p)
				if isKept {
					id = s.owner(t.name, &o)
				} else if named := s.image.Topic(t.name); id.IsZero() && named != nil {
					id = named.ID
				}
				f := forks.Of(id, n)
				if _, listed := forks[f.TopicIDPartition]; isKept && !listed {
					continue
				}
				if o.offset > f.End || o.leaderEpoch > int32(f.LastEpoch) {
					o.offset, o.leaderEpoch = min(o.offset, f.End), min(o.leaderEpoch, int32(f.LastEpoch))
					m.write(&out, t.name, n, &o)
				}
			}
		}
	}
	return out
}

// holdsRestoredOffsets reports whether no offset may expire, because the cluster was restored from
// a backup. The point may be older than the offsets' retention, so that begins again.
func (s *Shard) holdsRestoredOffsets(now time.Time, retention time.Duration) bool {
	finished := pair.Of(s.image).Restore.Finished
	if finished == 0 {
		return false
	}
	hold, _ := s.image.ConfigValue(metadata.Resource{Type: metadata.ResourceBroker}, "highwater.recovery.hold.deletions")
	return strings.EqualFold(hold, "true") || now.Sub(time.UnixMilli(finished)) < retention
}

// missingGroup is the error for a member whose group doesn't exist. A promotion may have lost the
// group, and clients only join again after UNKNOWN_MEMBER_ID.
func (s *Shard) missingGroup() *kerr.Error {
	if pair.Of(s.image).Promotion.Epoch > 0 {
		return kerr.UnknownMemberID
	}
	return kerr.GroupIDNotFound
}
