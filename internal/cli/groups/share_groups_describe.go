package groups

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
)

func (g *shareGroups) describeGroups() error {
	ids, err := g.chosen()
	if err != nil {
		return err
	}
	described := g.descriptions(ids...)
	var positions map[string]client.Answer[sharePositions]
	if g.CountGiven(g.members, g.state) == 0 {
		positions = g.positions(ids...)
	}
	for _, id := range ids {
		d, node, err := described[id].Value, described[id].Node, described[id].Err
		if err != nil {
			return client.ExecutionError(err)
		}
		if d.GroupState == "Empty" && g.CountGiven(g.members, g.state) > 0 {
			g.Env.Errorf("\nShare group '%s' has no active members.", id)
		}
		switch {
		case g.Has(g.members):
			g.printMembers(d)
		case g.Has(g.state):
			g.Env.Printf("\n%s", g.table(
				[]shareColumn{{"GROUP", 15}, {"COORDINATOR (ID)", 25}, {"STATE", 15}, {"GROUP-EPOCH", 12}, {"ASSIGNMENT-EPOCH", 17}, {"#MEMBERS", 0}},
				[][]any{{id, fmt.Sprintf("%s:%d  (%d)", node.Host, node.Port, node.ID), d.GroupState, d.GroupEpoch, d.AssignmentEpoch, len(d.Members)}}))
		default:
			if err := g.printOffsets(id, positions[id]); err != nil {
				return err
			}
		}
	}
	return nil
}

// askGroup sends a request to a group's coordinator. status extracts the error of the response.
func askGroup[R kmsg.Response](a *client.Admin, call, id string, req kmsg.Request, status func(R) (int16, *string)) (resp R, _ client.Coordinator, _ error) {
	got, node, err := a.GroupCoordinator(call, id, req, func(r kmsg.Response) int16 {
		code, _ := status(r.(R))
		return code
	})
	if err != nil {
		return resp, node, err
	}
	if err := client.CodeError(status(got.(R))); err != nil {
		return resp, node, err
	}
	return got.(R), node, nil
}

func (g *shareGroups) descriptions(ids ...string) map[string]client.Answer[*kmsg.ShareGroupDescribeResponseGroup] {
	return client.CoordinatorCall[*kmsg.ShareGroupDescribeResponseGroup]{
		Name:    "describeShareGroups",
		Request: func(ids []string) kmsg.Request { return &kmsg.ShareGroupDescribeRequest{GroupIDs: ids} },
		Read: func(_ []string, resp kmsg.Response, answer func(string, *kmsg.ShareGroupDescribeResponseGroup, error)) {
			for _, d := range resp.(*kmsg.ShareGroupDescribeResponse).Groups {
				answer(d.GroupID, &d, client.ErrorOf(client.CodeError(d.ErrorCode, d.ErrorMessage)))
			}
		},
	}.Ask(g.admin, ids...)
}

func (g *shareGroups) printMembers(d *kmsg.ShareGroupDescribeResponseGroup) {
	slices.SortFunc(d.Members, func(a, b kmsg.ShareGroupDescribeResponseGroupMember) int { return cmp.Compare(a.MemberID, b.MemberID) })
	var rows [][]any
	for _, m := range d.Members {
		var keys []kafka.TopicPartition
		for _, t := range m.Assignment.TopicPartitions {
			for _, p := range t.Partitions {
				keys = append(keys, kafka.TopicPartition{Topic: t.Topic, Partition: p})
			}
		}
		assignment := strings.TrimSuffix(assignmentText(keys), missing)
		rows = append(rows, []any{d.GroupID, m.MemberID, m.ClientHost, m.ClientID, len(keys), m.MemberEpoch, assignment})
	}
	if len(rows) > 0 {
		g.Env.Printf("\n%s", g.table([]shareColumn{
			{"GROUP", 15}, {"CONSUMER-ID", 15}, {"HOST", 15}, {"CLIENT-ID", 15}, {"#PARTITIONS", 12}, {"MEMBER-EPOCH", 13}, {"ASSIGNMENT", 0},
		}, rows))
	}
}

func (g *shareGroups) printOffsets(id string, answer client.Answer[sharePositions]) error {
	positions, err := answer.Value, answer.Err
	if err != nil {
		return err
	}
	if len(positions) == 0 {
		g.Env.Printf("\nShare group '%s' has no offset information.\n", id)
		return nil
	}
	keys := slices.Collect(maps.Keys(positions))
	client.SortPartitions(keys)
	var rows [][]any
	for _, k := range keys {
		p := positions[k]
		known := func(n int64) any {
			if n < 0 || p.StartOffset < 0 {
				return missing
			}
			return n
		}
		rows = append(rows, []any{id, k.Topic, k.Partition, known(int64(p.LeaderEpoch)), known(p.StartOffset), known(p.Lag)})
	}
	g.Env.Printf("\n%s", g.table([]shareColumn{{"GROUP", 15}, {"TOPIC", 15}, {"PARTITION", 10}, {"LEADER-EPOCH", 13}, {"START-OFFSET", 13}, {"LAG", 0}}, rows))
	return nil
}

// shareColumn is a column's title and minimum width.
type shareColumn struct {
	title string
	width int
}

// table formats rows below their titles. Epochs only appear with --verbose.
func (g *shareGroups) table(layout []shareColumn, rows [][]any) string {
	lines := make([]string, len(rows)+1)
	for i, c := range layout {
		if strings.HasSuffix(c.title, "-EPOCH") && !g.Has(g.verbose) {
			continue
		}
		cells := []string{c.title}
		for _, row := range rows {
			cell := fmt.Sprint(row[i])
			cells, c.width = append(cells, cell), max(c.width, tool.Columns(cell))
		}
		for j, cell := range cells {
			if i < len(layout)-1 {
				cell = fmt.Sprintf("%-*s ", c.width, cell)
			}
			lines[j] += cell
		}
	}
	return strings.Join(lines, "\n") + "\n"
}
