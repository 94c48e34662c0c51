package fetchloop

// A follower doesn't copy the records that its leader has only in remote storage (KIP-405). A new
// one may also skip those that are in both tiers (KIP-1023).

import (
	"cmp"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/wire"
)

// skips reports whether a response makes the follower turn to remote storage.
func (c *Copier) skips(p *partition, q *wire.FetchPartitionResponse) bool {
	if q.ErrorCode == kerr.OffsetMovedToTieredStorage.Code {
		return true
	}
	behind := q.HighWatermark > p.asked.Offset && len(q.Records) > 0
	return behind && c.skipsUploaded(p)
}

func (c *Copier) skipsUploaded(p *partition) bool {
	return p.asked.Offset == p.asked.LogStart && !p.copiesAll && p.replica.Log().Config().Tier.Copies() && c.opts.SkipUploaded != nil && c.opts.SkipUploaded()
}

// skipRemote lets followers continue after their leader's remote records.
//
// Kafka asks for the first offset that isn't uploaded, and gets no answer if there is none. The
// last one that is uploaded always exists, and comes with its epoch.
func (c *Copier) skipRemote(now time.Time, ps []*partition, ask Ask) error {
	if len(ps) == 0 || c.drain(ps) {
		return nil
	}
	var answers [3]map[kafka.TopicIDPartition]leaderOffset
	for i, timestamp := range []int64{replica.EarliestLocalTimestamp, replica.LatestTieredTimestamp, earliest} {
		var err error
		if answers[i], err = c.offsets(ask, ps, timestamp); err != nil {
			return err
		}
	}
	gone, err := c.recordsBefore(ask, ps, answers[0])
	if err != nil {
		return err
	}
	for _, p := range ps {
		last, uploaded, start := gone[p.id], answers[1][p.id], answers[2][p.id]
		if !c.skipsUploaded(p) {
			uploaded = leaderOffset{offset: kafka.NoOffset}
		}
		if err := cmp.Or(last.err, start.err); err != nil {
			c.failed(now, p, err)
			continue
		}
		c.startAfter(now, p, replica.PrefixQuery{At: p.asked, Start: start.offset, Gone: last.record(), Uploaded: uploaded.record()})
	}
	return nil
}

func (o leaderOffset) record() kafka.OffsetAndEpoch {
	if o.err != nil {
		o.offset = kafka.NoOffset
	}
	return kafka.OffsetAndEpoch{Offset: o.offset, Epoch: o.epoch}
}

func (c *Copier) startAfter(now time.Time, p *partition, q replica.PrefixQuery) {
	if q.Start > p.asked.Offset { // the next fetch is out of range
		c.queue(p)
		return
	}
	switch prefix, err := p.replica.FindPrefix(q); {
	case err != nil:
		c.failed(now, p, err)
	case prefix == nil:
		p.copiesAll = true
		c.queue(p)
	default:
		c.truncate(now, p, func(r *replica.Replica, at replica.Position) error {
			err := r.StartAfter(now, at, prefix)
			if err == nil {
				c.opts.Log.Info("skipped records that are in remote storage", "partition", r.Partition().String(), "from", at.Offset, "to", prefix.End)
			}
			return err
		})
	}
}

// recordsBefore returns the offset and the leader's epoch of the record before each given one.
func (c *Copier) recordsBefore(ask Ask, ps []*partition, of map[kafka.TopicIDPartition]leaderOffset) (map[kafka.TopicIDPartition]leaderOffset, error) {
	req := kmsg.NewPtrOffsetForLeaderEpochRequest()
	req.ReplicaID = int32(c.opts.ID)
	ids, out := map[kafka.TopicPartition]kafka.TopicIDPartition{}, map[kafka.TopicIDPartition]leaderOffset{}
	for _, p := range ps {
		q := kmsg.NewOffsetForLeaderEpochRequestTopicPartition()
		q.Partition, q.CurrentLeaderEpoch, q.LeaderEpoch = p.id.Partition, int32(p.asked.LeaderEpoch), int32(max(of[p.id].epoch, 0)-1)
		req.Topics = append(req.Topics, kmsg.OffsetForLeaderEpochRequestTopic{Topic: p.replica.Partition().Topic, Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{q}})
		ids[p.replica.Partition()], out[p.id] = p.id, leaderOffset{err: errUnanswered}
	}
	m, err := ask(req)
	if err != nil {
		return nil, err
	}
	for _, t := range m.(*kmsg.OffsetForLeaderEpochResponse).Topics {
		for _, q := range t.Partitions {
			id := ids[kafka.TopicPartition{Topic: t.Topic, Partition: q.Partition}]
			o := of[id]
			o.offset--
			if q.EndOffset > o.offset {
				o.epoch = kafka.LeaderEpoch(q.LeaderEpoch)
			}
			o.err = cmp.Or(o.err, kerr.ForCode(q.ErrorCode))
			out[id] = o
		}
	}
	return out, nil
}

// readableStart returns the log start offset to report. Once tiering is off, a leader that deletes
// remote records at once must not send consumers here for them.
func (p *partition) readableStart() kafka.Offset {
	log := p.replica.Log()
	if log.Tier().HasRemoteOnly() && log.Config().Tier.Mode != storage.TierOn && p.replica.LeaderEndsTieringAtOnce() {
		return log.LocalStartOffset()
	}
	return p.storedStart
}
