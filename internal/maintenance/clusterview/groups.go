package clusterview

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/insight/lag"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/preview"
)

// Groups says where groups stand. The console's pages and all previews take positions from here,
// so they agree with highwater lag and the alerts.
type Groups struct {
	All []*Group // in the order of highwater lag, and then those without a verdict
	// Missing says why All may lack groups, and Unjudged why groups may lack a verdict.
	Missing, Unjudged []string
}

// Group is a group with its positions.
type Group struct {
	ID, Type, Protocol, State string
	Coordinator               int32
	// Verdict is nil if the coordinator gives none, as Kafka does.
	Verdict   *lag.Group
	Positions map[kafka.TopicPartition]Position
	Err       error // why positions may be missing
}

// Position is a group's place in a partition that it reads.
type Position struct {
	// Offset is the first that the group hasn't finished, or kafka.NoOffset if that is unknown.
	Offset kafka.Offset
	// Unread is nil unless a broker has counted it. It leaves out the later records that a share
	// group has finished.
	Unread  *int64
	Verdict *lag.Partition
}

// ReadGroups asks all coordinators. Without q.WithPartitions, it leaves out the positions of a
// group that has a verdict.
func (s Reader) ReadGroups(q lag.Query) (*Groups, error) {
	cluster, err := s.Admin.DescribeCluster(false)
	if err != nil {
		return nil, err
	}
	report, err := s.Lag(q)
	if err != nil {
		report = &lag.Report{Incomplete: []string{fmt.Sprintf("The question about the lag has failed: %v", err)}}
	}
	verdicts, rank := map[string]*lag.Group{}, map[string]int{}
	for i, v := range report.Groups {
		verdicts[v.Name], rank[v.Name] = &report.Groups[i], i-len(report.Groups)
	}
	found, errs := make([][]*Group, len(cluster.Brokers)), make([]error, len(cluster.Brokers))
	var asking sync.WaitGroup
	for i, b := range cluster.Brokers {
		link, err := s.LinkTo(client.JoinAddress(b.Host, b.Port))
		if err != nil {
			errs[i] = err
			continue
		}
		asking.Go(func() { found[i], errs[i] = s.groupsOf(b.NodeID, link, q, verdicts) })
	}
	asking.Wait()
	groups := &Groups{All: slices.Concat(found...), Unjudged: report.Incomplete}
	for i, err := range errs {
		if err != nil {
			groups.Missing = append(groups.Missing, fmt.Sprintf("The answer of broker %d is missing: %v", cluster.Brokers[i].NodeID, err))
		}
	}
	slices.Sort(groups.Missing)
	if lacksCoordinator(report) {
		groups.Missing = append(groups.Missing, lag.CoordinatorOffline)
	}
	slices.SortFunc(groups.All, func(a, b *Group) int { return cmp.Or(cmp.Compare(rank[a.ID], rank[b.ID]), cmp.Compare(a.ID, b.ID)) })
	groups.All = slices.CompactFunc(groups.All, func(a, b *Group) bool { return a.ID == b.ID }) // it is moving
	return groups, nil
}

// lacksCoordinator reports whether some of the groups that were asked for can't be listed at all.
func lacksCoordinator(r *lag.Report) bool {
	named := func(g lag.Group) bool { return g.Cause == lag.Offline && g.Type == "" } // see lag.WithoutCoordinator
	return slices.Contains(r.Incomplete, lag.CoordinatorOffline) || slices.ContainsFunc(r.Groups, named)
}

// ListGroups returns the groups of one coordinator, without positions. No names means all.
func (s Reader) ListGroups(id int32, link *kgo.Broker, names ...string) (groups []*Group, _ error) {
	r, err := s.AskOnce(link, kmsg.NewPtrListGroupsRequest())
	if err != nil {
		return nil, err
	}
	resp := r.(*kmsg.ListGroupsResponse)
	for _, g := range resp.Groups {
		if len(names) == 0 || slices.Contains(names, g.Group) {
			groups = append(groups, &Group{ID: g.Group, Type: strings.ToLower(cmp.Or(g.GroupType, "classic")), Protocol: g.ProtocolType,
				State: g.GroupState, Coordinator: id, Positions: map[kafka.TopicPartition]Position{}})
		}
	}
	return groups, client.ErrorOf(client.CodeError(resp.ErrorCode, nil))
}

func (s Reader) groupsOf(id int32, link *kgo.Broker, q lag.Query, verdicts map[string]*lag.Group) ([]*Group, error) {
	groups, err := s.ListGroups(id, link, q.Groups...)
	consumers, shares := map[string]*Group{}, map[string]*Group{}
	for _, g := range groups {
		switch g.Verdict = verdicts[g.ID]; {
		case g.Verdict != nil:
			g.adoptVerdict()
		case g.Type == "share":
			shares[g.ID] = g
		default:
			consumers[g.ID] = g
		}
	}
	s.readCommits(link, consumers)
	s.readShareStarts(link, shares)
	return groups, err
}

func (g *Group) adoptVerdict() {
	for _, t := range g.Verdict.Topics {
		for i, p := range t.Partitions {
			at := Position{Offset: p.Offset, Verdict: &t.Partitions[i]}
			if p.Records > 0 || !p.Partial {
				at.Unread = &p.Records
			}
			g.Positions[kafka.TopicPartition{Topic: t.Name, Partition: p.Partition}] = at
		}
	}
}

// add takes a part of a coordinator's answer. g is nil if nobody has asked for that group.
func (g *Group) add(code int16, topic string, partition int32, at Position) {
	switch {
	case g == nil:
	case code != 0:
		g.Err = client.CodeError(code, nil)
	case at.Offset >= 0:
		g.Positions[kafka.TopicPartition{Topic: topic, Partition: partition}] = at
	}
}

// askAbout returns nil if there are no groups, or if the request fails for all of them.
func (s Reader) askAbout(link *kgo.Broker, groups map[string]*Group, request func(ids []string) kmsg.Request) kmsg.Response {
	if len(groups) == 0 {
		return nil
	}
	resp, err := s.AskOnce(link, request(slices.Sorted(maps.Keys(groups))))
	if err == nil {
		return resp
	}
	for _, g := range groups {
		g.Err = err
	}
	return nil
}

func (s Reader) readCommits(link *kgo.Broker, groups map[string]*Group) {
	resp, answered := s.askAbout(link, groups, func(ids []string) kmsg.Request {
		return client.AtMost{Request: client.LookUpCommits(ids...), Version: 9} // the last one with names
	}).(*kmsg.OffsetFetchResponse)
	if !answered {
		return
	}
	for _, g := range resp.Groups {
		groups[g.Group].add(g.ErrorCode, "", 0, Position{Offset: kafka.NoOffset})
		for _, t := range g.Topics {
			for _, p := range t.Partitions {
				groups[g.Group].add(p.ErrorCode, t.Topic, p.Partition, Position{Offset: p.Offset})
			}
		}
	}
}

func (s Reader) readShareStarts(link *kgo.Broker, groups map[string]*Group) {
	resp, answered := s.askAbout(link, groups, func(ids []string) kmsg.Request {
		req := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
		for _, id := range ids {
			req.Groups = append(req.Groups, kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: id})
		}
		return req
	}).(*kmsg.DescribeShareGroupOffsetsResponse)
	if !answered {
		return
	}
	for _, g := range resp.Groups {
		groups[g.GroupID].add(g.ErrorCode, "", 0, Position{Offset: kafka.NoOffset})
		for _, t := range g.Topics {
			for _, p := range t.Partitions {
				at := Position{Offset: p.StartOffset}
				if p.Lag >= 0 {
					at.Unread = &p.Lag
				}
				groups[g.GroupID].add(p.ErrorCode, t.Topic, p.Partition, at)
			}
		}
	}
}

// GroupsForPreview returns the positions of all groups, and says which groups may be missing.
func (s Reader) GroupsForPreview() (all []preview.Group, notes []string) {
	groups, err := s.ReadGroups(lag.Query{WithPartitions: true})
	if err != nil {
		return nil, []string{"The groups could not be listed: " + err.Error()}
	}
	for _, g := range groups.All {
		runsUnplaced := len(g.Positions) == 0 && g.State != "Empty" && (g.Protocol == "consumer" || g.Type != "classic")
		p := preview.Group{ID: g.ID, Commits: map[kafka.TopicPartition]int64{}, Partial: g.Err != nil || (g.Verdict == nil && runsUnplaced)}
		for key, at := range g.Positions {
			p.Commits[key] = at.Offset
		}
		all = append(all, p)
	}
	return all, groups.Missing
}
