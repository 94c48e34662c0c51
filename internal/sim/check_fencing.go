package sim

// These checks of partitionCheck look at requests with an outdated epoch, which must fail (D21).

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/wire"
)

// checkISRChange adds a check to done, which receives the response to a request that has just
// arrived.
func (k *partitionCheck) checkISRChange(req *kmsg.AlterPartitionRequest, done func(kmsg.Response, error)) func(kmsg.Response, error) {
	image := k.newest
	restarted := func(m kmsg.AlterPartitionRequestTopicPartitionNewEpochISR) bool {
		return m.BrokerEpoch >= 0 && kafka.BrokerEpoch(m.BrokerEpoch) < image.Broker(kafka.BrokerID(m.BrokerID)).Epoch
	}
	return func(m kmsg.Response, err error) {
		defer done(m, err)
		resp, ok := m.(*kmsg.AlterPartitionResponse)
		if !ok || resp.ErrorCode != 0 {
			return
		}
		for i, t := range resp.Topics {
			for j, p := range t.Partitions {
				q := req.Topics[i].Partitions[j]
				// A deposed controller may confirm a request that changes nothing.
				changed := p.ErrorCode == 0 && p.PartitionEpoch > q.PartitionEpoch
				if changed && (p.PartitionEpoch > q.PartitionEpoch+1 || slices.ContainsFunc(q.NewEpochISR, restarted)) {
					k.c.w.Fail("D21", "the outdated ISR change %+v leads to partition epoch %d", q, p.PartitionEpoch)
				}
			}
		}
	}
}

// checkLeaderEpochs returns a check of the response to a follower's fetch, or nil if the fetch has
// no outdated leader epoch. It also notes the epochs for checkJoin.
func (k *partitionCheck) checkLeaderEpochs(b *broker, req *wire.FetchRequest, version int16) func([]byte) {
	var outdated []kafka.TopicIDPartition
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			f := followed{kafka.TopicIDPartition{TopicID: t.ID, Partition: p.Partition}, req.ReplicaID}
			b.fetchedIn[f] = max(b.fetchedIn[f], p.CurrentLeaderEpoch)
			if r, err := b.replicas.LookupID(t.ID, p.Partition); err == nil {
				if _, epoch := r.LeaderAndEpoch(); p.CurrentLeaderEpoch < epoch {
					outdated = append(outdated, kafka.TopicIDPartition{TopicID: t.ID, Partition: p.Partition})
				}
			}
		}
	}
	if outdated == nil {
		return nil
	}
	return func(body []byte) {
		for _, t := range decodeFetch(body, version).Topics {
			for _, p := range t.Partitions {
				if p.ErrorCode == 0 && slices.Contains(outdated, kafka.TopicIDPartition{TopicID: t.ID, Partition: p.Partition}) {
					k.c.w.Fail("D21", "node %d answers a fetch of partition %d from an older leader epoch", b.n.id, p.Partition)
				}
			}
		}
	}
}
