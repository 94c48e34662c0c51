package console

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/insight/lag"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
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
	Lag         *int64        `json:"lag"`       // nil if unknown; a lower bound if the verdict is partial
	Positions   []positionRow `json:"positions"` // only if one group was asked for
	Verdict     *lag.Group    `json:"verdict,omitempty"`

	// PositionsError says why some or all positions could not be read.
	PositionsError string `json:"positionsError,omitempty"`
}

// positionRow has nil for what is unknown.
type positionRow struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    *int64 `json:"offset"`
	End       *int64 `json:"end"`
	Lag       *int64 `json:"lag"`

	Verdict *lag.Partition `json:"verdict,omitempty"`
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
		one := query.Has("id")
		groups, err := k.ReadGroups(lag.Query{Groups: query["id"], WithPartitions: one})
		if err != nil {
			return nil, 0, err
		}
		page := &groupsPage{Groups: groupRows(l, groups.All), Missing: list(groups.Missing), Members: []memberRow{}, Notes: []string{}}
		page.addGaps(groups.Unjudged, one)
		positions := 0
		for _, g := range page.Groups {
			positions += len(g.Positions)
			if !one {
				g.Positions = []positionRow{}
			}
		}
		if one {
			page.At = time.Now().UnixMilli()
		}
		if one && len(groups.All) > 0 {
			if page.Members, err = members(l, groups.All[0]); err != nil {
				page.MembersError = whyUnknown(err)
			}
		}
		return page, pauseFor(len(l.leaders)/4 + len(page.Groups) + positions), nil
	}, nil
}

// addGaps takes the reasons why verdicts are missing. They also cover the groups that no broker
// lists, such as those of a standby.
func (page *groupsPage) addGaps(gaps []string, one bool) {
	switch {
	case one && len(page.Groups) > 0:
		page.Missing = []string{}
	case slices.Equal(page.Missing, []string{lag.CoordinatorOffline}):
		gaps = slices.DeleteFunc(slices.Clone(gaps), func(gap string) bool { return gap == lag.CoordinatorOffline })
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

// groupRows asks the leaders only about the groups that have no verdict.
func groupRows(l *layout, groups []*clusterview.Group) []*groupRow {
	wanted := map[kafka.TopicPartition]bool{}
	for _, g := range groups {
		for key, at := range g.Positions {
			if at.Verdict == nil {
				wanted[key] = true
			}
		}
	}
	ends, rows := l.offsets(slices.Collect(maps.Keys(wanted)), latest), []*groupRow{}
	for _, g := range groups {
		rows = append(rows, groupRowOf(g, ends))
	}
	return rows
}

func groupRowOf(g *clusterview.Group, ends map[kafka.TopicPartition]int64) *groupRow {
	row := &groupRow{ID: g.ID, Type: g.Type, Protocol: g.Protocol, State: g.State, Coordinator: g.Coordinator, Topics: []string{}, Positions: []positionRow{}}
	if g.Err != nil {
		row.PositionsError = whyUnknown(g.Err)
	}
	sum, complete := int64(0), len(g.Positions) > 0 && g.Err == nil
	for _, key := range client.SortedPartitions(g.Positions) {
		at := g.Positions[key]
		p := positionRow{Topic: key.Topic, Partition: key.Partition, Offset: unlessNegative(at.Offset), End: known(ends, key), Lag: at.Unread, Verdict: at.Verdict}
		if at.Verdict != nil {
			p.End = unlessNegative(at.Verdict.HighWatermark)
		} else if p.End != nil && p.Lag == nil {
			p.Lag = new(max(*p.End-at.Offset, 0))
		}
		row.Topics, row.Positions = append(row.Topics, key.Topic), append(row.Positions, p)
		sum, complete = sum+*cmp.Or(p.Lag, new(int64)), complete && p.Lag != nil
	}
	row.Topics = slices.Compact(row.Topics)
	if v := g.Verdict; v != nil {
		sum, complete, row.Topics = v.Records, v.Records > 0 || !v.Partial, []string{}
		for _, t := range v.Topics {
			row.Topics = append(row.Topics, t.Name)
		}
		row.Verdict = new(*v)
		row.Verdict.Topics = nil // the rows have them
	}
	if complete { // a part would look like less lag
		row.Lag = &sum
	}
	return row
}

func unlessNegative(n int64) *int64 {
	if n < 0 {
		return nil
	}
	return &n
}

// members describes the members of a group of any type.
func members(l *layout, g *clusterview.Group) (rows []memberRow, err error) {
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
	if link == nil {
		return rows, errors.New("its coordinator has only just joined the cluster")
	}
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
