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
func (s *Shard) clampToForks(forks pair.Forks) (out []coordinator.Record) {
	if forks == nil {
		return nil
	}
	for _, group := range sortedKeys(s.offsets.groups) {
		m := offsetMoves{s: s, group: group}
		for _, t := range s.offsets.groups[group] {
			for n, p := range t.all() {
				if o := s.clamped(forks, group, t.name, n, p); o != p.committed {
					m.write(&out, t.name, n, &o)
				}
			}
		}
	}
	return out
}

// clamped returns a committed offset as it is after clampToForks. forks may be nil.
func (s *Shard) clamped(forks pair.Forks, group, topic string, n int32, p *partitionOffsets) offset {
	o := p.committed
	if forks == nil || !p.has() || !forks.PrecedesPromotion(s.image.Topic(kafka.ConsumerOffsetsTopic), group, o.at) {
		return o
	}
	id, isKept := o.topic, s.isKept(topic, p)
	if isKept {
		id = s.owner(topic, &o)
	} else if named := s.image.Topic(topic); id.IsZero() && named != nil {
		id = named.ID
	}
	f := forks.Of(id, n)
	if _, listed := forks[f.TopicIDPartition]; listed || !isKept {
		o.offset, o.leaderEpoch = min(o.offset, f.EndOffset), min(o.leaderEpoch, int32(f.LastEpoch))
	}
	return o
}

// holdsRestoredOffsets reports whether no offset may expire, because the cluster was restored from
// a backup. The point may be older than the offsets' retention, so that begins again.
func (s *Shard) holdsRestoredOffsets(now time.Time, retention time.Duration) bool {
	finished := pair.Of(s.image).Restore.FinishedAt
	if finished == 0 {
		return false
	}
	hold, _ := s.image.ConfigValue(metadata.Resource{Type: metadata.ResourceBroker}, "highwater.recovery.hold.deletions")
	return strings.EqualFold(hold, "true") || now.Sub(time.UnixMilli(finished)) < retention
}

// missingGroup is the error for a member whose group doesn't exist. A promotion may have lost the
// group, and clients only join again after UNKNOWN_MEMBER_ID.
func (s *Shard) missingGroup() *kerr.Error {
	if pair.Of(s.image).Promotion.FirstLeaderEpoch > 0 {
		return kerr.UnknownMemberID
	}
	return kerr.GroupIDNotFound
}
