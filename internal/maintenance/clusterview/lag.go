package clusterview

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/insight/lag"
)

// lagWait is longer than all waits of a coordinator for other brokers.
const lagWait = 10 * time.Second

// Lag asks all brokers at once about the groups that they coordinate. The report has only what the
// user may describe, with the groups that lag first.
func (s Reader) Lag(q lag.Query) (*lag.Report, error) {
	cluster, err := s.Admin.DescribeCluster(false)
	if err != nil {
		return nil, err
	}
	answers := make([]lag.Report, len(cluster.Brokers))
	var asking sync.WaitGroup
	for i, b := range cluster.Brokers {
		link, err := s.LinkTo(client.JoinAddress(b.Host, b.Port))
		asking.Go(func() {
			if err == nil {
				err = s.askLag(link, q, &answers[i])
			}
			if err != nil {
				answers[i].Incomplete = []string{fmt.Sprintf("The groups of broker %d are missing: %v.", b.NodeID, err)}
			}
		})
	}
	asking.Wait()
	all, seen := &lag.Report{Groups: []lag.Group{}}, map[string]bool{}
	for _, a := range answers {
		all.Incomplete = append(all.Incomplete, a.Incomplete...)
		for _, g := range a.Groups {
			if !seen[g.Name] { // a group that is moving may have two coordinators
				all.Groups, seen[g.Name] = append(all.Groups, g), true
			}
		}
	}
	slices.Sort(all.Incomplete)
	all.Incomplete = slices.Compact(all.Incomplete)
	all.Sort()
	return all, nil
}

func (s Reader) askLag(link *kgo.Broker, q lag.Query, answer *lag.Report) (err error) {
	*answer, err = calls.GroupLag.Answer(s.AskWithin(link, calls.GroupLag.Request(q), lagWait))
	return err
}
