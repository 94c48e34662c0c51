package api

import (
	"errors"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/insight/activity"
	"github.com/highwater/highwater/internal/insight/meter"
	"github.com/highwater/highwater/internal/security/auth"
	"github.com/highwater/highwater/internal/transport/rpc"
)

func TestRefusalsOfControllers(t *testing.T) {
	w := newWorld(t)
	now := w.request(kmsg.NewPtrDescribeClusterRequest()).Now
	w.Clients = meter.NewClients(now)
	w.Authorize = func(_ *rpc.Conn, a auth.Action) bool { return a.Name != "secret" }
	isNode := true
	c := &Controller{ID: 9, Clients: meter.NewClients(now), Authorize: func(*rpc.Conn, auth.Action) bool { return isNode }}
	for _, topic := range []string{"open", "secret"} {
		c.Clients.AddRefusal(now, activity.Refusal{User: "User:a", Denial: activity.Denial{Operation: "CREATE", ResourceType: "TOPIC", Resource: topic}})
	}
	w.Voters = func() []Voter {
		return []Voter{{9, func(req kmsg.Request, done func(kmsg.Response, error)) {
			done(call(w, c.orCall(nil), req, req.ResponseKind()), nil)
		}}, {8, func(_ kmsg.Request, done func(kmsg.Response, error)) { done(nil, errors.New("down")) }}}
	}
	f := func(want string) {
		t.Helper()
		req := calls.Refusals.Request(activity.Query{Refused: true, Controllers: true})
		reports, err := calls.Refusals.Answer(call(w, w.DescribeCluster, req, req.ResponseKind()), nil)
		if err != nil {
			t.Fatal(err)
		}
		var got string
		for _, n := range reports.Nodes[1:] {
			got += fmt.Sprintf("%d failed=%t", n.Node, n.Error != "")
			for _, r := range n.Refusals {
				got += fmt.Sprintf(" %q", r.Denial.Resource)
			}
			got += ";"
		}
		if got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	f(`9 failed=false "open" "";8 failed=true;`)
	isNode = false
	f(`9 failed=true;8 failed=true;`)
}
