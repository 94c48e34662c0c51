package console

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/insight/lag"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

type groupsPage struct {
	Groups  []*groupRow `json:"groups"`
	Missing []string    `json:"missing"` // why Groups may lack some
	// Members are those of the one group that was asked for, unless MembersError says why not.
	Members      []memberRow `json:"members"`
	MembersError string      `json:"membersError"`
	Notes        []string    `json:"notes"`
	At           int64       `json:"at"`
}

type groupRow struct {
	ID          string        `json:"id"`
	Type        string        `json:"type"`
	Protocol    string        `json:"protocol"`
	State       string        `json:"state"`
	Coordinator int32         `json:"coordinator"`
	Topics      []string      `json:"topics"`
	Lag         *int64        `json:"lag"`
	Positions   []positionRow `json:"positions"` // only if one group was asked for
	Verdict     *lag.Group    `json:"verdict,omitempty"`

	// PositionsError says why some or all positions could not be read.
	PositionsError string `json:"positionsError,omitempty"`
}

type positionRow struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	End       *int64 `json:"end"`
	Lag       *int64 `json:"lag"`

	Verdict *lag.Partition `json:"verdict,omitempty"`
}

func (p positionRow) key() kafka.TopicPartition {
	return kafka.TopicPartition{Topic: p.Topic, Partition: p.Partition}
}

type memberRow struct {
	ID       string   `json:"id"`
	ClientID string   `json:"clientId"`
	Host     string   `json:"host"`
	Assigned []string `json:"assigned"`
}

// groupsView lists the groups with their lag. With the parameter id, it describes that group.
func groupsView(query url.Values) (view, error) {
	return func(k *connection) (any, time.Duration, error) {
		leave, err := k.enterWhole()
		if err != nil {
			return nil, 0, err
		}
		defer leave()
		l, err := k.layout(nil)
		if err != nil {
			return nil, 0, err
		}
		page := &groupsPage{Members: []memberRow{}, Notes: []string{}}
		one := query.Has("id")
		judged, gaps := readVerdicts(k, lag.Query{Groups: query["id"], WithPartitions: one})
		verdicts := byName(judged)
		page.Groups, page.Missing = askAll(l, func(id int32, link *kgo.Broker) ([]*groupRow, error) {
			groups, err := listGroups(k, id, link, func(name string) bool { return !one || name == query.Get("id") })
			if err != nil {
				return groups, err
			}
			hasSum := func(g *groupRow) bool { return !one && verdicts[g.ID] != nil && !verdicts[g.ID].Partial }
			readPositions(k, link, slices.DeleteFunc(slices.Clone(groups), hasSum))
			return groups, nil
		})
		page.addGaps(gaps, one)
		slices.SortFunc(page.Groups, func(a, b *groupRow) int { return cmp.Compare(a.ID, b.ID) })
		positions := addLag(l, page.Groups)
		addVerdicts(page.Groups, judged)
		if !one {
			for _, g := range page.Groups {
				g.Positions = []positionRow{}
			}
		} else {
			page.At = time.Now().UnixMilli()
			if len(page.Groups) > 0 {
				if page.Members, err = members(l, page.Groups[0]); err != nil {
					page.MembersError = whyUnknown(err)
				}
			}
		}
		return page, pauseFor(len(l.leaders)/4 + len(verdicts) + positions), nil
	}, nil
}

// addGaps takes the reasons why verdicts are missing. They also cover the groups that no broker
// lists, such as those of a standby.
func (page *groupsPage) addGaps(gaps []string, one bool) {
	switch {
	case one && len(page.Groups) > 0:
		page.Missing = []string{}
	case len(page.Missing) > 0: // the gaps would name the same brokers again
		return
	case len(page.Groups) == 0:
		page.Missing = list(gaps)
		return
	}
	if len(gaps) > 0 {
		page.Notes = []string{"Some causes may be unknown. " + strings.Join(gaps, " ")}
	}
}

// whyUnknown describes the failure of a question about a group.
func whyUnknown(err error) string {
	if client.JavaCode(err) == kerr.GroupAuthorizationFailed.Code {
		return "the user needs Describe on the group"
	}
	return strings.TrimSuffix(err.Error(), ".")
}

// groupsWithPositions asks all coordinators. The notes name those that didn't answer.
func groupsWithPositions(l *layout, wanted func(name string) bool) (_ []*groupRow, notes []string) {
	return askAll(l, func(id int32, link *kgo.Broker) ([]*groupRow, error) {
		groups, err := listGroups(l.connection, id, link, wanted)
		readPositions(l.connection, link, groups)
		return groups, err
	})
}

func listGroups(k *connection, id int32, link *kgo.Broker, wanted func(string) bool) (groups []*groupRow, _ error) {
	resp, err := ask[*kmsg.ListGroupsResponse](k, link, kmsg.NewPtrListGroupsRequest())
	if err != nil {
		return nil, err
	}
	for _, g := range resp.Groups {
		if wanted(g.Group) {
			groups = append(groups, &groupRow{ID: g.Group, Type: strings.ToLower(cmp.Or(g.GroupType, "classic")), Protocol: g.ProtocolType, State: g.GroupState,
				Coordinator: id, Positions: []positionRow{}})
		}
	}
	return groups, codeError(resp.ErrorCode, nil)
}

// readPositions asks a coordinator for the committed offsets of its groups.
func readPositions(k *connection, link *kgo.Broker, groups []*groupRow) {
	if err := askPositions(k, link, groups); err != nil {
		for _, g := range groups {
			g.PositionsError = whyUnknown(err)
		}
	}
}

func askPositions(k *connection, link *kgo.Broker, groups []*groupRow) error {
	var consumers []string
	shares, byID := kmsg.NewPtrDescribeShareGroupOffsetsRequest(), map[string]*groupRow{}
	for _, g := range groups {
		byID[g.ID] = g
		if g.Type == "share" {
			shares.Groups = append(shares.Groups, kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: g.ID})
		} else {
			consumers = append(consumers, g.ID)
		}
	}
	add := func(id string, code int16, p positionRow) {
		if g := byID[id]; g != nil && code != 0 {
			g.PositionsError = whyUnknown(codeError(code, nil))
		} else if g != nil && p.Offset >= 0 {
			g.Positions = append(g.Positions, p)
		}
	}
	if len(consumers) > 0 {
		resp, err := ask[*kmsg.OffsetFetchResponse](k, link, client.AtMost{Request: client.LookUpCommits(consumers...), Version: 9}) // the last one with names
		if err != nil {
			return err
		}
		for _, g := range resp.Groups {
			add(g.Group, g.ErrorCode, positionRow{Offset: -1})
			for _, t := range g.Topics {
				for _, p := range t.Partitions {
					add(g.Group, p.ErrorCode, positionRow{Topic: t.Topic, Partition: p.Partition, Offset: p.Offset})
				}
			}
		}
	}
	if len(shares.Groups) == 0 {
		return nil
	}
	resp, err := ask[*kmsg.DescribeShareGroupOffsetsResponse](k, link, shares)
	if err != nil {
		return err
	}
	for _, g := range resp.Groups {
		add(g.GroupID, g.ErrorCode, positionRow{Offset: -1})
		for _, t := range g.Topics {
			for _, p := range t.Partitions {
				row := positionRow{Topic: t.Topic, Partition: p.Partition, Offset: p.StartOffset}
				if p.Lag >= 0 { // it leaves out the records that were acknowledged out of order
					row.Lag = &p.Lag
				}
				add(g.GroupID, p.ErrorCode, row)
			}
		}
	}
	return nil
}

// addLag compares the groups' positions with the high watermarks, and returns their number.
func addLag(l *layout, groups []*groupRow) (positions int) {
	wanted := map[kafka.TopicPartition]bool{}
	for _, g := range groups {
		for _, p := range g.Positions {
			wanted[p.key()] = true
		}
		positions += len(g.Positions)
	}
	ends := l.offsets(slices.Collect(maps.Keys(wanted)), latest)
	for _, g := range groups {
		slices.SortFunc(g.Positions, func(a, b positionRow) int {
			return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
		})
		sum, complete := int64(0), len(g.Positions) > 0 && g.PositionsError == ""
		for i := range g.Positions {
			p := &g.Positions[i]
			p.End = known(ends, p.key())
			if p.End != nil && p.Lag == nil {
				p.Lag = new(max(*p.End-p.Offset, 0))
			}
			g.Topics, sum, complete = append(g.Topics, p.Topic), sum+*cmp.Or(p.Lag, new(int64)), complete && p.Lag != nil
		}
		g.Topics = list(slices.Compact(g.Topics))
		if complete { // a part would look like less lag
			g.Lag = &sum
		}
	}
	return positions
}

// members describes the members of a group of any type.
func members(l *layout, g *groupRow) (rows []memberRow, err error) {
	rows = []memberRow{}
	add := func(id, clientID, host string, assigned []string) {
		rows = append(rows, memberRow{id, clientID, strings.TrimPrefix(host, "/"), list(assigned)})
	}
	names := func(to []string, name string, numbers []int32) []string {
		for _, n := range slices.Sorted(slices.Values(numbers)) {
			to = append(to, fmt.Sprintf("%s-%d", name, n))
		}
		return to
	}
	k, link := l.connection, l.links[g.Coordinator]
	switch {
	case g.Type == "share":
		resp, err := ask[*kmsg.ShareGroupDescribeResponse](k, link, &kmsg.ShareGroupDescribeRequest{GroupIDs: []string{g.ID}})
		if err != nil || len(resp.Groups) == 0 {
			return rows, err
		}
		for _, m := range resp.Groups[0].Members {
			var assigned []string
			for _, t := range m.Assignment.TopicPartitions {
				assigned = names(assigned, t.Topic, t.Partitions)
			}
			add(m.MemberID, m.ClientID, m.ClientHost, assigned)
		}
		return rows, codeError(resp.Groups[0].ErrorCode, resp.Groups[0].ErrorMessage)
	case g.Type == "streams":
		resp, err := ask[*kmsg.StreamsGroupDescribeResponse](k, link, &kmsg.StreamsGroupDescribeRequest{Groups: []string{g.ID}})
		if err != nil || len(resp.Groups) == 0 {
			return rows, err
		}
		for _, m := range resp.Groups[0].Members {
			var assigned []string
			for _, t := range m.Assignment.ActiveTasks {
				assigned = names(assigned, "task "+t.SubtopologyID, t.Partitions)
			}
			add(m.MemberID, m.ClientID, m.ClientHost, assigned)
		}
		return rows, codeError(resp.Groups[0].ErrorCode, resp.Groups[0].ErrorMessage)
	case g.Protocol != "consumer" && g.Protocol != "": // its assignments have a format of their own
		resp, err := ask[*kmsg.DescribeGroupsResponse](k, link, &kmsg.DescribeGroupsRequest{Groups: []string{g.ID}})
		if err != nil || len(resp.Groups) == 0 {
			return rows, err
		}
		for _, m := range resp.Groups[0].Members {
			add(m.MemberID, m.ClientID, m.ClientHost, nil)
		}
		return rows, codeError(resp.Groups[0].ErrorCode, resp.Groups[0].ErrorMessage)
	}
	describe := k.Admin.DescribeConsumerGroups
	if g.Type == "classic" { // the broker would count the other question as an error of the console
		describe = k.Admin.DescribeClassicGroups
	}
	described := describe(g.ID)[g.ID]
	d, err := described.Value, described.Err
	if err != nil {
		return rows, err
	}
	for _, m := range d.Members {
		var assigned []string
		// The coordinator doesn't apply ACLs to a classic group's assignments.
		visible := slices.DeleteFunc(m.Assigned, func(p kafka.TopicPartition) bool {
			_, described := l.leaders[p]
			return !described
		})
		client.ByTopic(visible, func(topic string, partitions []int32) { assigned = names(assigned, topic, partitions) })
		add(m.ID, m.ClientID, m.Host, assigned)
	}
	slices.SortFunc(rows, func(a, b memberRow) int { return cmp.Compare(a.ID, b.ID) })
	return rows, nil
}
