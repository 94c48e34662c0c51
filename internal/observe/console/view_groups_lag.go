package console

import (
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/lag"
)

// mostLagging is the number of groups that the overview explains.
const mostLagging = 3

func needsAttention(g *lag.Group) bool { return g.Lags() || g.Missed > 0 }

// readVerdicts returns the words of highwater lag, by group.
func readVerdicts(k *connection, q lag.Query) (verdicts map[string]*lag.Group, notes []string) {
	report, err := k.Lag(q)
	if err != nil {
		return nil, []string{fmt.Sprintf("The causes are unknown: %v", err)}
	}
	verdicts = map[string]*lag.Group{}
	for i, g := range report.Groups {
		verdicts[g.Name] = &report.Groups[i]
	}
	for _, why := range report.Incomplete {
		notes = append(notes, "Some causes may be unknown. "+why)
	}
	return verdicts, notes
}

// addVerdicts also moves the groups that need attention to the front. The groups of a broker that
// runs Kafka have no verdict, and keep the plain difference of their offsets.
func addVerdicts(groups []*groupRow, verdicts map[string]*lag.Group) {
	for _, g := range groups {
		if v := verdicts[g.ID]; v != nil {
			g.adopt(v)
		}
	}
	slices.SortStableFunc(groups, func(a, b *groupRow) int { return first(a.attention, b.attention) })
}

// adopt takes a verdict's figures, in which markers and deleted records don't count as lag.
func (g *groupRow) adopt(v *lag.Group) {
	byKey := map[kafka.TopicPartition]*lag.Partition{}
	for _, t := range v.Topics {
		g.Topics = append(g.Topics, t.Name)
		for i, p := range t.Partitions {
			byKey[kafka.TopicPartition{Topic: t.Name, Partition: p.Partition}] = &t.Partitions[i]
		}
	}
	slices.Sort(g.Topics)
	g.Topics = slices.Compact(g.Topics)
	for i := range g.Positions {
		row := &g.Positions[i]
		row.Verdict = byKey[row.key()]
		if p := row.Verdict; p != nil && !p.Partial {
			row.Offset, row.End, row.Lag = p.Offset, &p.End, &p.Records
		}
	}
	if !v.Partial && len(v.Topics) > 0 {
		g.Lag = &v.Records
	}
	v.Topics = nil // the rows have them
	g.Verdict, g.attention = v, needsAttention(v)
}

// laggingPage has the worst of the groups that need attention.
type laggingPage struct {
	Groups []lag.Group `json:"groups"`
	Total  int         `json:"total"`
}

func laggingView(url.Values) (view, error) {
	return func(k *connection) (any, time.Duration, error) {
		report, err := k.Lag(lag.Query{})
		if err != nil {
			return nil, 0, err
		}
		groups := slices.DeleteFunc(report.Groups, func(g lag.Group) bool { return !needsAttention(&g) })
		// Abandoned groups are the latest of all, and would hide those that have just broken.
		slices.SortStableFunc(groups, func(a, b lag.Group) int { return first(a.Cause != lag.NoMembers, b.Cause != lag.NoMembers) })
		return laggingPage{groups[:min(len(groups), mostLagging)], len(groups)}, pauseFor(len(report.Groups)), nil
	}, nil
}
