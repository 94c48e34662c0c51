package clusterview

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/insight/activity"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// Clients lists who uses a cluster, busiest first.
type Clients struct {
	Clients []activity.Client `json:"clients"`
	Omitted int               `json:"omitted"` // because of the query's limit
	Brokers []ClientSource    `json:"brokers"`
}

// ClientSource says how complete a broker's part of Clients is. See activity.Report.
type ClientSource struct {
	ID        kafka.BrokerID `json:"id"`
	Error     string         `json:"error,omitempty"` // why it couldn't answer
	CoveredMs int64          `json:"coveredMs,omitempty"`
	Full      bool           `json:"full,omitempty"`
}

// Gap says in a sentence which clients the broker's part may lack, or returns "".
func (b ClientSource) Gap() string {
	switch covered := duration.Millis(b.CoveredMs).Truncate(time.Second); {
	case b.Error != "":
		return fmt.Sprintf("Broker %d couldn't answer, so its clients are missing: %s.", b.ID, b.Error)
	case b.Full:
		return fmt.Sprintf("Broker %d has seen more than it can remember, so quiet clients or some topics may be missing.", b.ID)
	case covered < activity.Retention:
		return fmt.Sprintf("Broker %d started %v ago, and knows no earlier clients.", b.ID, covered)
	}
	return ""
}

var errFenced = errors.New("it is down or fenced")

// clientsCall is the exchange with one broker. After an error, the broker isn't asked again.
type clientsCall struct {
	id     kafka.BrokerID
	link   *kgo.Broker
	report activity.Report
	err    error
}

// Clients asks the named brokers, or all of them, and sums their answers. A broker that can't
// answer is no error, but a missing permission is.
func (s Reader) Clients(q activity.Query, only ...kafka.BrokerID) (*Clients, error) {
	brokers, err := s.clientsCalls(only)
	if err != nil {
		return nil, err
	}
	// Only its coordinator knows a group's members, and they fetch from other brokers too.
	members := map[activity.Key]bool{}
	if q.Group != "" {
		for _, c := range s.askAllClients(brokers, activity.Query{Group: q.Group}) {
			members[c.Key] = true
		}
	}
	chosen := slices.DeleteFunc(slices.Clone(brokers), func(c *clientsCall) bool { return len(only) > 0 && !slices.Contains(only, c.id) })
	wide := q
	wide.Group, wide.Limit = "", 0 // a limit on each broker would falsify the sums
	found := s.askAllClients(chosen, wide)
	if q.Group != "" {
		found = slices.DeleteFunc(found, func(c activity.Client) bool { return !members[c.Key] })
		chosen = brokers // any of them may be the coordinator
	}
	found = activity.Merge(found)
	out := &Clients{Clients: q.Rank(found)}
	out.Omitted = len(found) - len(out.Clients)
	for _, c := range chosen {
		source := ClientSource{ID: c.id, CoveredMs: c.report.CoveredMs, Full: c.report.Full}
		if client.Denied(c.err) || client.IsException(c.err, "GroupAuthorizationException") {
			return nil, c.err
		} else if c.err != nil {
			source.Error = c.err.Error()
		}
		out.Brokers = append(out.Brokers, source)
	}
	return out, nil
}

// clientsCalls returns a call for each broker, and checks that the required ones exist.
func (s Reader) clientsCalls(required []kafka.BrokerID) (brokers []*clientsCall, _ error) {
	cluster, err := s.Admin.DescribeCluster(true)
	if err != nil {
		return nil, fmt.Errorf("list the brokers: %w", err)
	}
	for _, n := range cluster.Brokers {
		c := &clientsCall{id: kafka.BrokerID(n.NodeID), err: errFenced}
		if !n.IsFenced {
			c.link, c.err = s.LinkTo(client.JoinAddress(n.Host, n.Port))
		}
		brokers = append(brokers, c)
	}
	for _, id := range required {
		if !slices.ContainsFunc(brokers, func(c *clientsCall) bool { return c.id == id }) {
			return nil, fmt.Errorf("the cluster has no broker %d", id)
		}
	}
	return brokers, nil
}

func (s Reader) askAllClients(brokers []*clientsCall, q activity.Query) []activity.Client {
	var wg sync.WaitGroup
	for _, c := range brokers {
		if c.err == nil {
			wg.Go(func() { c.report, c.err = s.askClients(c.link, q) })
		}
	}
	wg.Wait()
	all := []activity.Client{} // not null in JSON
	for _, c := range brokers {
		for i := range c.report.Clients {
			c.report.Clients[i].Brokers = []kafka.BrokerID{c.id}
		}
		all = append(all, c.report.Clients...)
	}
	return all
}

func (s Reader) askClients(link *kgo.Broker, q activity.Query) (activity.Report, error) {
	report, err := calls.Clients.Ask(s.Over(link), q)
	return report, asException(err)
}

// asException gives a call's error code the form that client.Denied knows.
func asException(err error) error {
	if e, ok := errors.AsType[*kerr.Error](err); ok {
		return client.CodeError(e.Code, new(e.Message()))
	}
	return err
}
