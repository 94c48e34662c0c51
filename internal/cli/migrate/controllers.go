package migrate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/transport/peer"
	"github.com/highwater/highwater/internal/zookeeper/migration"
)

// answer is the result of asking one controller.
type answer struct {
	from     peer.Endpoint
	response *kmsg.DescribeClusterResponse // nil if there was none
	status   migration.Status
	err      error // why there is no status
	// others contains the addresses of the controllers that this one names.
	others map[kafka.BrokerID]peer.Endpoint
}

// unreachable reports whether no connection was possible. After other errors, such as a refused
// login or a request without an answer, a process is there.
func (a answer) unreachable() bool {
	op, ok := errors.AsType[*net.OpError](a.err)
	return ok && op.Op == "dial"
}

func (a answer) String() string {
	op, _ := errors.AsType[*net.OpError](a.err)
	if a.unreachable() { // the rest repeats the address
		return fmt.Sprintf("No connection to %v: %v.", a.from, op.Err)
	}
	if a.err != nil {
		return fmt.Sprintf("No status from %v: %v.", a.from, a.err)
	}
	return fmt.Sprintf("Controller %d at %v answers.", a.status.Controller, a.from)
}

// quorum contains the answers of the controllers. If one is from the active controller, the others
// were not waited for.
type quorum []answer

// best returns the answer that tells how far the migration is, or nil. That is the active
// controller's, or one that says it is done, which is final.
func (q quorum) best() *answer {
	i := slices.IndexFunc(q, func(a answer) bool { return a.status.Active })
	if i < 0 {
		i = slices.IndexFunc(q, func(a answer) bool { return a.status.Step == migration.Done })
	}
	if i < 0 {
		return nil
	}
	return &q[i]
}

// quorumAddresses returns the controllers that the file names.
func (c *command) quorumAddresses() (all []peer.Endpoint) {
	for _, v := range c.file.Voters {
		all = append(all, peer.Endpoint{Host: v.Host, Port: uint16(v.Port)})
	}
	if len(all) == 0 {
		for _, b := range c.file.Bootstrap {
			all = append(all, peer.Endpoint{Host: b.Host, Port: uint16(b.Port)})
		}
	}
	return all
}

// askControllers asks the controllers at some addresses. If none is active, it also asks the others
// that they name. It adds those to the addresses, so that later rounds can do without the first.
func (c *command) askControllers(addresses *[]peer.Endpoint) (q quorum) {
	ctx, found := context.WithCancel(c.Env.Context)
	defer found()
	ask := func(to peer.Endpoint) answer {
		a := c.askController(ctx, to)
		if a.status.Active {
			found()
		}
		return a
	}
	q = askAll(*addresses, ask)
	for _, a := range q {
		for _, id := range slices.Sorted(maps.Keys(a.others)) {
			e := a.others[id]
			answered := slices.ContainsFunc(q, func(a answer) bool { return a.err == nil && a.status.Controller == id })
			if !answered && !slices.Contains(*addresses, e) {
				*addresses = append(*addresses, e)
			}
		}
	}
	if q.best() == nil {
		q = append(q, askAll((*addresses)[len(q):], ask)...)
	}
	if q.best() != nil {
		q = slices.DeleteFunc(q, func(a answer) bool { return errors.Is(a.err, context.Canceled) })
	}
	return q
}

func (c *command) askController(ctx context.Context, to peer.Endpoint) answer {
	resp, err := c.controllers.Request(ctx, to, calls.MigrationStatus.Request(calls.None{}))
	if err != nil {
		return answer{from: to, err: err}
	}
	a := answer{from: to, response: resp.(*kmsg.DescribeClusterResponse)}
	switch status, err := calls.MigrationStatus.Answer(resp, nil); {
	case err == nil:
		a.status = status
		a.others = c.othersOf(ctx, a)
	case errors.Is(err, kerr.MismatchedEndpointType):
		a.err = errors.New("this is a broker; name a controller's listener")
	case errors.Is(err, calls.ErrDenied):
		a.err = fmt.Errorf("%w; choose another one with --command-config", err)
	default:
		a.err = err
	}
	return a
}

// othersOf returns the controllers that one of them knows of.
func (c *command) othersOf(ctx context.Context, a answer) map[kafka.BrokerID]peer.Endpoint {
	others := map[kafka.BrokerID]peer.Endpoint{}
	for _, n := range a.response.Brokers {
		others[kafka.BrokerID(n.NodeID)] = peer.Endpoint{Host: n.Host, Port: uint16(n.Port)}
	}
	if len(others) > 0 || a.status.Active {
		return others
	}
	// Controllers don't register at metadata.version 3.6. But a standby names the leader when it
	// refuses a fetch, which is also how brokers find it.
	req := kmsg.NewPtrFetchRequest()
	req.Topics = []kmsg.FetchRequestTopic{{TopicID: kafka.MetadataTopic, Partitions: []kmsg.FetchRequestTopicPartition{{}}}}
	if resp, err := c.controllers.Request(ctx, a.from, req); err == nil {
		for _, n := range resp.(*kmsg.FetchResponse).Brokers {
			others[kafka.BrokerID(n.NodeID)] = peer.Endpoint{Host: n.Host, Port: uint16(n.Port)}
		}
	}
	return others
}

func parseAddress(text string) (peer.Endpoint, error) {
	host, port, err := net.SplitHostPort(text)
	n, badPort := strconv.ParseUint(port, 10, 16)
	if err != nil || badPort != nil {
		return peer.Endpoint{}, fmt.Errorf("%q is not HOST:PORT", text)
	}
	return peer.Endpoint{Host: host, Port: uint16(n)}, nil
}
