package settings

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

const (
	notAllGroups   = "The offsets of groups that the login can't see are missing. It needs Describe on the cluster to list all groups."
	noOffsets      = "The offsets of these groups are missing. The login needs Describe on them."
	noShareOffsets = "The offsets of these share groups are missing. The login needs Read on the internal topics."
	noCoordinator  = "These coordinators can't be reached, so the offsets of their groups are missing."
)

// Offsets returns what the groups have committed in these topics, sorted. It is for a login that
// may not read __consumer_offsets.
func (s Source) Offsets(topics []describe.Topic) ([]backup.GroupOffset, []backup.Lack, error) {
	if len(s.Brokers) == 0 {
		return nil, nil, errNoBrokers
	}
	p := polling{byName: map[string]*describe.Topic{}, byID: map[kafka.TopicID]*describe.Topic{}, groups: map[string][]backup.GroupOffset{}}
	for i, t := range topics {
		p.byName[t.Name], p.byID[t.ID] = &topics[i], &topics[i]
	}
	for i, b := range s.Brokers {
		r := s.reader(b)
		if i == 0 {
			p.checkCoverage(r, s.Brokers)
		}
		err := p.broker(r)
		if err = cmp.Or(r.Err, err); err != nil {
			return nil, nil, fmt.Errorf("read the groups' offsets from %s: %w", b.Address, err)
		}
	}
	var all []backup.GroupOffset
	for _, name := range slices.Sorted(maps.Keys(p.groups)) {
		all = append(all, p.groups[name]...)
	}
	return all, p.lacks, nil
}

// polling is one call of Offsets.
type polling struct {
	byName map[string]*describe.Topic
	byID   map[kafka.TopicID]*describe.Topic
	groups map[string][]backup.GroupOffset // two brokers may list a group while it moves
	lacks  lacks
}

// checkCoverage adds a lack if the lists of these brokers may not have all groups.
func (p *polling) checkCoverage(first *describe.Reader, reached []describe.Broker) {
	c := describeCluster(first)
	if !may(c, kmsg.ACLOperationDescribe) {
		p.lacks.add(backup.Denied, notAllGroups)
	}
	for _, b := range c.Brokers {
		if !slices.ContainsFunc(reached, func(r describe.Broker) bool { return r.ID == kafka.BrokerID(b.NodeID) }) {
			p.lacks.add(backup.Behind, noCoordinator, fmt.Sprint("broker ", b.NodeID))
		}
	}
	// No broker lists the groups of an offline partition. Only a login with Describe can see that.
	req := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new(kafka.ConsumerOffsetsTopic)}}}
	for _, t := range describe.Call[*kmsg.MetadataResponse](first, req).Topics {
		for _, x := range t.Partitions {
			if x.Leader < 0 {
				p.lacks.add(backup.Behind, noCoordinator, fmt.Sprint(kafka.ConsumerOffsetsTopic, "-", x.Partition))
			}
		}
	}
}

func (p *polling) broker(r *describe.Reader) error {
	groups, shareGroups, err := r.Groups()
	if err != nil {
		return err
	}
	if shareGroups != nil {
		p.lacks.add(backup.Denied, noShareOffsets, sorted(shareGroups)...)
	}
	const perRequest = 100 // a guess
	for some := range slices.Chunk(sorted(groups), perRequest) {
		for _, g := range r.Offsets(some) {
			if err := p.lacks.addRefusal(p.group(&g), noOffsets, g.Group); err != nil {
				return fmt.Errorf("group %s: %w", g.Group, err)
			}
		}
	}
	return nil
}

func (p *polling) group(g *kmsg.OffsetFetchResponseGroup) error {
	if g.ErrorCode != 0 && g.ErrorCode != kerr.GroupIDNotFound.Code {
		return kerr.ForCode(g.ErrorCode)
	}
	var offsets []backup.GroupOffset
	for _, t := range g.Topics {
		topic := cmp.Or(p.byName[t.Topic], p.byID[t.TopicID])
		for _, x := range t.Partitions {
			switch {
			case topic == nil || int(x.Partition) >= len(topic.Leaders):
			case x.ErrorCode != 0:
				return kerr.ForCode(x.ErrorCode)
			case x.Offset >= 0:
				offsets = append(offsets, backup.GroupOffset{
					Group: g.Group, Topic: topic.Name, Partition: x.Partition,
					Offset: x.Offset, LeaderEpoch: kafka.LeaderEpoch(x.LeaderEpoch), Metadata: describe.Text(x.Metadata),
				})
			}
		}
	}
	slices.SortFunc(offsets, func(a, b backup.GroupOffset) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	p.groups[g.Group] = offsets
	return nil
}
