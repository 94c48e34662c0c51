package standbyagent

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/standby"
)

// If the source hides __consumer_offsets, the standby has its own. Each leader asks for the offsets
// of its groups, and writes them as a coordinator would.

// ownOffsetsTopic has Kafka's default layout, and no leaders to fetch from.
func ownOffsetsTopic(id kafka.TopicID) describe.Topic {
	return describe.Topic{ID: id, Name: kafka.ConsumerOffsetsTopic, Factor: 3, Leaders: slices.Repeat([]describe.Leader{{ID: kafka.NoBroker}}, 50)}
}

var ownOffsetsConfig = metadata.Config{
	Resource: metadata.Resource{Type: metadata.ResourceTopic, Name: kafka.ConsumerOffsetsTopic},
	Entries:  []metadata.ConfigEntry{{Name: "cleanup.policy", Value: "compact"}, {Name: "segment.bytes", Value: "104857600"}},
}

// polled has the offsets that a leader has written in its epoch, by their encoded keys.
type polled struct {
	epoch   kafka.LeaderEpoch
	hour    int64 // all are written again each hour, or they would expire soon after a promotion
	written map[string]kafka.Offset
}

// PollOffsets copies the groups' offsets once, if the source hides their topic.
func (a *Agent) PollOffsets() {
	k := a.snapshot()
	t := k.image.Topic(kafka.ConsumerOffsetsTopic)
	if !k.state.PollsOffsets || !standby.MayCopyFrom(k.peer, k.state) || t == nil {
		return
	}
	began, led := a.o.Now().UnixMilli(), make([]*replica.Replica, t.Len())
	for n, p := range t.Partitions() {
		if p.Leader == a.o.ID {
			led[n], _ = a.o.Replicas().LookupID(t.ID, n)
		}
	}
	var err error
	for _, b := range k.peer.Brokers {
		err = cmp.Or(err, a.pollBroker(&k, b.Address, led))
	}
	for _, r := range led {
		if r == nil {
			continue
		}
		a.trouble(r, err)
		if err == nil {
			a.track(idOf(r), func(p *progress) { p.heard, p.complete, p.fill = true, began, fill{heard: true} })
		}
	}
}

func (a *Agent) pollBroker(k *known, address string, led []*replica.Replica) error {
	r := a.reader(address, slow)
	of := func(group string) *replica.Replica { return led[kafka.CoordinatorPartition(group, int32(len(led)))] }
	groups, _, err := r.Groups()
	for _, g := range r.Offsets(slices.DeleteFunc(groups, func(group string) bool { return of(group) == nil })) {
		if g.ErrorCode != 0 {
			err = fmt.Errorf("read the offsets of group %s: %w", g.Group, kerr.ForCode(g.ErrorCode))
		} else if to := of(g.Group); to != nil {
			err = cmp.Or(err, a.writeOffsets(k, replica.Copy{Replica: to}, &g))
		}
	}
	if r.Err != nil {
		return fmt.Errorf("%w at %s", errUnreached, address)
	}
	return err
}

func (a *Agent) writeOffsets(k *known, to replica.Copy, g *kmsg.OffsetFetchResponseGroup) error {
	for _, t := range g.Topics {
		topic := cmp.Or(k.image.Topic(t.Topic), k.image.TopicByID(t.TopicID))
		for _, p := range t.Partitions {
			if topic == nil || p.ErrorCode != 0 || p.Offset < 0 {
				continue
			}
			err := a.writeOffset(to, &schema.OffsetCommitKey{Group: g.Group, Topic: topic.Name, Partition: p.Partition},
				&schema.OffsetCommitValue{Offset: p.Offset, LeaderEpoch: p.LeaderEpoch, Metadata: describe.Text(p.Metadata), ExpireTimestamp: -1, TopicID: topic.ID})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func (a *Agent) writeOffset(to replica.Copy, k *schema.OffsetCommitKey, v *schema.OffsetCommitValue) error {
	const version = 4 // the first with the topic's ID
	now := a.o.Now()
	at, _ := to.Next() // Write checks it
	known, hour := a.polled[idOf(to.Replica)], now.Truncate(time.Hour).Unix()
	if known == nil || known.epoch != at.LeaderEpoch || known.hour != hour {
		known = &polled{at.LeaderEpoch, hour, map[string]kafka.Offset{}}
		a.polled[idOf(to.Replica)] = known
	}
	key, err := schema.AppendKey(nil, k)
	if offset, ok := known.written[string(key)]; err != nil || (ok && offset == v.Offset) {
		return err
	}
	v.CommitTimestamp = now.UnixMilli()
	value, err := schema.AppendValue(nil, v, version)
	if err != nil {
		return err
	}
	b := record.NewBuilder(record.DefaultBatchOptions(0))
	b.Append(v.CommitTimestamp, key, value)
	batch, err := b.Build()
	if err == nil {
		err = to.Write(now, at, batch)
	}
	if err == nil {
		known.written[string(key)] = v.Offset
	}
	return err
}
