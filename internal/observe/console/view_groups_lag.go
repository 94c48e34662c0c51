package console

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/insight/lag"
	"github.com/highwater/highwater/internal/kafka"
)

// mostLagging is the number of groups that the overview explains.
const mostLagging = 3

func needsAttention(g *lag.Group) bool { return g.Lags() || g.Missed > 0 }

// readVerdicts returns the groups of highwater lag in its order, and why some may be missing.
func readVerdicts(k *connection, q lag.Query) (judged []lag.Group, gaps []string) {
	report, err := k.Lag(q)
	if err != nil {
		return nil, []string{fmt.Sprintf("The question about the lag has failed: %v", err)}
	}
	return report.Groups, report.Incomplete
}

func byName(judged []lag.Group) map[string]*lag.Group {
	verdicts := map[string]*lag.Group{}
	for i, g := range judged {
		verdicts[g.Name] = &judged[i]
	}
	return verdicts
}

// addVerdicts also puts the groups into the verdicts' order. The groups of a broker that runs Kafka
// have no verdict. They come last, and keep the plain difference of their offsets.
func addVerdicts(groups []*groupRow, judged []lag.Group) {
	rank := map[string]int{}
	for i, v := range judged {
		rank[v.Name] = i
	}
	for _, g := range groups {
		if i, exists := rank[g.ID]; exists {
			g.adopt(&judged[i])
		}
	}
	slices.SortStableFunc(groups, func(a, b *groupRow) int {
		return cmp.Or(first(a.Verdict != nil, b.Verdict != nil), cmp.Compare(rank[a.ID], rank[b.ID]))
	})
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
			row.Offset, row.End, row.Lag = p.Offset, &p.HighWatermark, &p.Records
		}
	}
	if !v.Partial && len(v.Topics) > 0 {
		g.Lag = &v.Records
	}
	v.Topics = nil // the rows have them
	g.Verdict = v
}

// laggingPage has the first of the groups that need attention, in the order of highwater lag.
type laggingPage struct {
	Groups []lag.Group `json:"groups"`
	Total  int         `json:"total"`
	// AlsoMissed names the other groups that have missed records.
	AlsoMissed []string `json:"alsoMissed"`
	Partial    bool     `json:"partial"` // groups may be missing
}

func laggingView(url.Values) (view, error) {
	return func(k *connection) (any, time.Duration, error) {
		report, err := k.Lag(lag.Query{})
		if err != nil {
			return nil, 0, err
		}
		return laggingOf(report), pauseFor(len(report.Groups)), nil
	}, nil
}

func laggingOf(report *lag.Report) laggingPage {
	page := laggingPage{Groups: []lag.Group{}, AlsoMissed: []string{}, Partial: len(report.Incomplete) > 0}
	for _, g := range report.Groups {
		if !needsAttention(&g) {
			continue
		}
		page.Total++
		if len(page.Groups) < mostLagging {
			page.Groups = append(page.Groups, g)
		} else if g.Missed > 0 {
			page.AlsoMissed = append(page.AlsoMissed, g.Name)
		}
	}
	return page
}
