package sim

import (
	"context"
	"errors"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension/tieredmsg"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/tiered"
	"github.com/highwater/highwater/internal/tiered/remote"
	"github.com/highwater/highwater/internal/tiered/tieredplan"
)

// planner reads the bucket and the cluster, as highwater tiered does.
func (m *tiering) planner(leftOut ...kafka.UUID) *tieredplan.Planner {
	store := storeClient{&tierClient{remoteTier: m.tier, n: m.sweeper, found: map[kafka.UUID]bool{}}}
	p := &tieredplan.Planner{
		Options: tieredplan.Options{Topic: tieredTopic, Index: -1, LeftOut: leftOut, SomeOf: func(names []string) string { return strings.Join(names, ", ") }},
		Facts:   tieredFacts{m, store, remote.NewInspector(store)},
		Stored:  map[kafka.UUID]*tieredplan.Stored{}, Topics: map[kafka.TopicID]kmsg.MetadataResponseTopic{},
	}
	for id, o := range m.tier.objects { // any order
		s := o.manifest
		p.Stored[id] = &tieredplan.Stored{Partition: s.Partition, ID: id, Start: s.Start, Uploaded: s.EventTime, Complete: true}
	}
	if m.image().TopicByID(m.id.TopicID) != nil {
		s := m.state()
		p.Topics[m.id.TopicID] = kmsg.MetadataResponseTopic{Topic: new(tieredTopic), Partitions: []kmsg.MetadataResponseTopicPartition{
			{Leader: int32(s.Leader), LeaderEpoch: int32(s.LeaderEpoch), Replicas: kafka.Int32s(s.Replicas)},
		}}
	}
	for _, value := range m.tier.catalog {
		p.Replay(value)
	}
	return p
}

// tieredFacts implements tieredplan.Facts.
type tieredFacts struct {
	m      *tiering
	store  storeClient
	reader *remote.Inspector
}

func (f tieredFacts) Manifests(all []*tieredplan.Stored) ([]*tiered.Segment, []error) {
	entries, errs := make([]*tiered.Segment, len(all)), make([]error, len(all))
	for i, s := range all {
		if o := f.m.tier.objects[s.ID]; o == nil {
			errs[i] = tiered.ErrMissing
		} else {
			entries[i] = new(o.manifest)
			entries[i].State = tiered.CopyFinished
		}
	}
	return entries, errs
}

func (f tieredFacts) Verify(s *tiered.Segment) error { return f.store.Verify(context.Background(), s) }

func (f tieredFacts) History(s *tiered.Segment) (tiered.History, error) {
	return f.reader.History(context.Background(), s)
}

func (f tieredFacts) Batch(s *tiered.Segment, offset kafka.Offset) (*tieredplan.Batch, error) {
	b, err := f.reader.Batch(context.Background(), s, offset)
	if b == nil {
		return nil, err
	}
	return &tieredplan.Batch{CRC: b.CRC(), Empty: b.Count() == 0}, err
}

func (f tieredFacts) OpenAfter(v *tiered.View, last kafka.Offset) (open []tieredplan.Transaction, _ error) {
	producers, err := f.reader.OpenAfter(context.Background(), v, last)
	for _, p := range producers {
		open = append(open, tieredplan.Transaction{Producer: p.ProducerID, First: p.TxnFirstOffset})
	}
	return open, err
}

func (f tieredFacts) TieredTopics() (map[string]bool, error) {
	return map[string]bool{tieredTopic: remote.ModeOf(f.m.image(), tieredTopic) == storage.TierOn}, nil
}

func (f tieredFacts) logOfLeader(p *tieredplan.Partition) (*storage.Log, error) {
	if r := f.m.c.node(kafka.BrokerID(p.State.Leader)).tiered(); r != nil {
		if leads, epoch := r.Leads(); leads && int32(epoch) == p.State.LeaderEpoch {
			return r.Log(), nil
		}
	}
	return nil, kerr.NotLeaderOrFollower
}

func (f tieredFacts) Bounds(p *tieredplan.Partition) (start, end kafka.Offset, _ error) {
	log, err := f.logOfLeader(p)
	if err != nil {
		return 0, 0, err
	}
	return log.LogStartOffset(), log.EndOffset(), nil
}

func (f tieredFacts) LeaderLog(p *tieredplan.Partition) (*tiered.LeaderLog, error) {
	log, err := f.logOfLeader(p)
	if err != nil {
		return nil, err
	}
	h, err := tiered.AskHistory(kafka.LeaderEpoch(p.State.LeaderEpoch), func(asked kafka.LeaderEpoch) (a kafka.OffsetAndEpoch, _ error) {
		a.Epoch, a.Offset = log.EndOffsetForEpoch(asked)
		return a, nil
	})
	return &tiered.LeaderLog{Start: log.LogStartOffset(), LocalStart: log.LocalStartOffset(), History: h}, err
}

func (f tieredFacts) Replica(broker int32, p *tieredplan.Partition) (a tieredmsg.Resumption, _ error) {
	n := f.m.c.node(kafka.BrokerID(broker))
	if !n.serves() {
		return a, errRefused
	}
	a = n.broker.replicas.Resume(f.m.Now, tieredmsg.Resume{TopicID: p.TopicID, LeaderEpoch: kafka.LeaderEpoch(p.State.LeaderEpoch)})
	if a.Error != "" {
		return a, errors.New(a.Error)
	}
	return a, nil
}

// Groups returns one that has read all that was ever written.
func (f tieredFacts) Groups() []*tieredplan.Group {
	return []*tieredplan.Group{{Name: "readers", Positions: map[kafka.TopicPartition]kafka.Offset{{Topic: tieredTopic}: 1 << 40}}}
}
