package clusterview

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/insight/activity"
	"github.com/highwater/highwater/internal/kafka"
)

// Refusals lists a cluster's recent failed logins and denied operations, the newest first.
type Refusals struct {
	Refusals []activity.Refusal `json:"refusals"`
	// OnlyOwn is set if the user may not describe the cluster, and so sees no other users.
	OnlyOwn bool `json:"onlyOwn,omitempty"`
	// Nodes says how complete each node's part is. The refusals themselves are left out.
	Nodes []activity.RefusalReport `json:"nodes"`
}

// Gaps says in a sentence for each node which refusals may be missing.
func (r *Refusals) Gaps() (gaps []string) {
	for _, n := range r.Nodes {
		switch covered := duration.Millis(n.CoveredMs).Truncate(time.Second); {
		case n.Error != "":
			gaps = append(gaps, fmt.Sprintf("Node %d couldn't answer, so its refusals are missing: %s.", n.Node, n.Error))
		case n.Full:
			gaps = append(gaps, fmt.Sprintf("Node %d has refused more than it can remember, so older refusals may be missing.", n.Node))
		case covered < activity.Retention:
			gaps = append(gaps, fmt.Sprintf("Node %d started %v ago, and knows no earlier refusals.", n.Node, covered))
		}
	}
	return gaps
}

// Refusals asks all brokers, and through one of them the controllers. user may be "". A node that
// can't answer is no error, but a missing permission is.
func (s Reader) Refusals(user string) (*Refusals, error) {
	brokers, err := s.clientsCalls(nil)
	if err != nil {
		return nil, err
	}
	q := activity.Query{Refused: true, User: user, Limit: 1} // the limit is for older releases
	answers := make([]activity.RefusalReports, len(brokers))
	var wg sync.WaitGroup
	for i, c := range brokers {
		if c.err == nil {
			wg.Go(func() { answers[i], c.err = s.askRefusals(c, q) })
		}
	}
	wg.Wait()
	q.Controllers = true
	for i, c := range brokers {
		if c.err != nil {
			continue
		}
		answers[i], c.err = s.askRefusals(c, q)
		if c.err == nil {
			break
		}
	}
	out, byNode := &Refusals{}, map[kafka.BrokerID]activity.RefusalReport{}
	for i, c := range brokers {
		if client.Denied(c.err) && user != "" {
			return nil, c.err
		} else if c.err != nil {
			answers[i].Nodes = []activity.RefusalReport{{Node: c.id, Error: c.err.Error()}}
		}
		out.OnlyOwn = out.OnlyOwn || answers[i].OnlyOwn
		for _, n := range answers[i].Nodes { // a node with both roles answers twice
			if earlier, ok := byNode[n.Node]; !ok || earlier.Error != "" {
				byNode[n.Node] = n
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(byNode)) {
		n := byNode[id]
		out.Refusals = append(out.Refusals, n.Refusals...)
		n.Refusals = nil
		out.Nodes = append(out.Nodes, n)
	}
	out.Refusals = activity.MergeRefusals(out.Refusals)
	return out, nil
}

func (s Reader) askRefusals(c *clientsCall, q activity.Query) (activity.RefusalReports, error) {
	answer, err := calls.Refusals.Ask(s.Over(c.link), q)
	return answer, asException(err)
}
