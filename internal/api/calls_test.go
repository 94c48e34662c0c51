package api

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/api/calls/callstest"
	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/insight/activity"
	"github.com/highwater/highwater/internal/insight/charts"
	"github.com/highwater/highwater/internal/insight/isrchanges"
	"github.com/highwater/highwater/internal/insight/lag"
	"github.com/highwater/highwater/internal/insight/meter"
	"github.com/highwater/highwater/internal/insight/timeline"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/security/auth"
	"github.com/highwater/highwater/internal/standby"
	"github.com/highwater/highwater/internal/transport/rpc"
	"github.com/highwater/highwater/internal/zookeeper/migration"
)

// callNode is a broker and a controller that note each use of the parts that calls reach. All its
// reports name the topic "secret".
type callNode struct {
	*world
	Pair
	onBroker, onController []Route
	touched                bool
}

func newCallNode(t *testing.T, authorize Authorize) *callNode {
	w, g, _ := newGroups(t)
	n := &callNode{world: w}
	w.topic(9, "secret", 1, 1)
	w.Authorize, w.Journal, w.Pair, g.Lags = authorize, n, n, n
	w.Clients = meter.NewClients(w.now)
	w.Clients.AddRefusal(w.now, activity.Refusal{User: w.conn.Principal, Denial: activity.Denial{Operation: "READ", ResourceType: "TOPIC", Resource: "secret"}})
	w.Replicas = func() *replica.Set { return touch(n, w.set) }
	w.Revive = func(repair.Revive) repair.Revival { return touch(n, repair.Revival{}) }
	w.RefusedStores = func() []extension.RefusedStore { return touch(n, []extension.RefusedStore{{Reason: "secret"}}) }
	w.ISRChanges = func(isrchanges.Query) isrchanges.Page {
		return isrchanges.Page{Changes: []isrchanges.Change{{Topic: "secret"}}}
	}
	w.History = func(_ charts.Query, may charts.Access) *charts.Report {
		n.touched = n.touched || may.Cluster || may.Topic("secret")
		return nil
	}
	c := &Controller{
		Image: w.Image, Authorize: authorize, Loaded: func() bool { return true }, Journal: n, Clients: w.Clients, RefusedStores: w.RefusedStores,
		Leader:    func() kafka.BrokerID { return 1 },
		Migration: func() migration.Status { return touch(n, migration.Status{}) },
		Decide: func(req kmsg.Request, _ controller.Context, _ time.Time, done func(kmsg.Response, error)) {
			done(touch(n, req.ResponseKind()), nil)
		},
	}
	n.onBroker, n.onController = append(w.Routes(nil), Route{kmsg.ListGroups.Int16(), g.ListGroups}), c.Routes(nil)
	return n
}

func touch[T any](n *callNode, result T) T {
	n.touched = true
	return result
}

func (n *callNode) Record(timeline.Author, ...timeline.Event) { n.touched = true }

func (n *callNode) Report(time.Time) timeline.Report {
	return timeline.Report{Events: []timeline.Event{{Action: timeline.CreateTopic, Kind: timeline.Topic, Name: "secret"}}}
}

func (n *callNode) Ask(_, _ string, _ standby.Query, done func(*standby.Answer)) {
	done(touch(n, new(standby.Answer)))
}

func (n *callNode) AnswerClient(_ lag.Query, visible Visible, done func(lag.Report, error)) {
	n.touched = n.touched || visible(kmsg.ACLResourceTypeGroup, "secret")
	done(lag.Report{}, nil)
}

func (n *callNode) AnswerBroker(_ *lag.Question, done func(*lag.Answer, error)) {
	done(touch(n, new(lag.Answer)), nil)
}

// try sends a call, and reports whether it has reached a part of the node, or has learnt anything.
func (n *callNode) try(c calls.Any, query any, onController bool) (effect bool, _ error) {
	routes := n.onBroker
	if onController {
		routes = n.onController
	}
	answer, err := callstest.Ask(c, func(req kmsg.Request) (kmsg.Response, error) {
		req.SetVersion(req.MaxVersion())
		i := slices.IndexFunc(routes, func(r Route) bool { return r.Key == req.Key() })
		return call(n.world, routes[i].Handle, req, req.ResponseKind()), nil
	}, query)
	text, _ := json.Marshal(answer)
	report, _ := answer.(activity.Report)
	return n.touched || strings.Contains(string(text), "secret") || report.CoveredMs > 0, err
}

func TestEachCallIsDenied(t *testing.T) {
	queries := map[calls.Any]any{ // where an empty one does nothing anyway
		calls.Refusals:   activity.Query{Refused: true},
		calls.History:    charts.Query{Width: 1, Points: 1},
		calls.AcceptLoss: []repair.AcceptedLoss{{Topic: "secret"}},
	}
	f := func(c calls.Any, query any, onController bool, needs calls.Permission) {
		t.Helper()
		name := c.Describe().Name
		n := newCallNode(t, func(_ *rpc.Conn, a auth.Action) bool { return a.Operation == needs.Operation })
		n.now = n.now.Add(time.Minute)
		if effect, err := n.try(c, query, onController); !effect || errors.Is(err, calls.ErrDenied) {
			t.Errorf("%s has no effect with %v: %v", name, needs.Operation, err)
		}
		n = newCallNode(t, func(_ *rpc.Conn, a auth.Action) bool { return a.Operation != needs.Operation && !needs.Filtered })
		n.now = n.now.Add(time.Minute)
		effect, err := n.try(c, query, onController)
		if effect || errors.Is(err, calls.ErrDenied) == needs.Filtered {
			t.Errorf("%s without %v: effect %t, error %v", name, needs.Operation, effect, err)
		}
	}
	for _, c := range calls.All {
		row := c.Describe()
		if row.Broker.Operation != 0 {
			f(c, queries[c], false, row.Broker)
		}
		if row.Controller.Operation != 0 {
			f(c, queries[c], true, row.Controller)
		}
	}
	f(calls.Standby, standby.Query{Kind: standby.AskStatus}, false, calls.Permission{Operation: kmsg.ACLOperationDescribe})
	for _, kind := range []standby.Kind{standby.AskOrder, standby.RestoreStep, standby.RestoreAppend} {
		f(calls.Standby, standby.Query{Kind: kind}, false, calls.Permission{Operation: kmsg.ACLOperationAlter})
	}
}

func TestEachCallRefusesBadQueries(t *testing.T) {
	for _, c := range calls.All {
		row := c.Describe()
		if row.Broker.Operation == 0 || c == calls.ISRChanges { // that is then a plain DescribeCluster
			continue
		}
		queries := []string{"{"}
		if 0 < row.MaxQuery && row.MaxQuery < 1<<20 {
			queries = append(queries, "null"+strings.Repeat(" ", row.MaxQuery))
		}
		for _, query := range queries {
			n := newCallNode(t, nil)
			_, err := callstest.Ask(c, func(req kmsg.Request) (kmsg.Response, error) {
				req.SetVersion(req.MaxVersion())
				row.Field.Set(callstest.Tags(req), []byte(query))
				i := slices.IndexFunc(n.onBroker, func(r Route) bool { return r.Key == req.Key() })
				return call(n.world, n.onBroker[i].Handle, req, req.ResponseKind()), nil
			}, nil)
			if refused := errors.Is(err, kerr.InvalidRequest) || (err != nil && strings.Contains(err.Error(), "malformed")); !refused || n.touched {
				t.Errorf("%s with %.5q: touched %t, error %v", row.Name, query, n.touched, err)
			}
		}
	}
}
