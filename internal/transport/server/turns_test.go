package server

import (
	"testing"
	"time"

	"github.com/highwater/highwater/internal/quota/admission"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/rpc"
)

func TestOnlyClientsWaitForTurns(t *testing.T) {
	gate := admission.NewGate(1, time.Now)
	apis := table(map[int16]rpc.Handler{produceKey: echo, fetchKey: func(r *rpc.Request) *rpc.Pending {
		r.Conn.Node = string(r.Body) == "follower"
		return echo(r)
	}})
	apis.APIs[echoKey].Urgent = true
	w := start(t, Config{
		Listeners: []Listener{{Name: "B", Host: "127.0.0.1", Table: apis}, {Name: "C", Host: "127.0.0.1", Table: apis, Controller: true}},
		turnGate:  func(time.Time) *admission.Gate { return gate },
	}, nil)
	defer gate.SetLimit(1)
	send := func(c *client, key int16, body string) *client {
		c.send(frame(key, 0, 1, false, []byte(body)))
		return c
	}
	follower, consumer := w.dial(), w.dial()
	send(follower, fetchKey, "follower").expect(1, "follower")
	send(consumer, fetchKey, "x").expect(1, "x")

	gate.SetLimit(0)
	wait.Equal(t, 0, func() int { return gate.Stats().Running })
	waiting := []*client{send(consumer, fetchKey, "x"), send(w.dial(), produceKey, "x"), send(w.dial(), echoKey, "x"), send(w.dial(), fetchKey, "x")}
	type byClass = [admission.Classes]int
	wait.Equal(t, byClass{admission.Replication: 2, admission.Client: 2}, func() byClass { return gate.Stats().Waiting })
	send(follower, fetchKey, "follower").expect(1, "follower")
	send(w.dialTo("C"), fetchKey, "voter").expect(1, "voter")

	gate.SetLimit(1) // an idle connection that kept its turn would keep the others out
	for _, c := range waiting {
		c.expect(1, "x")
	}
}

func TestConsoleFetchesAreBulkWork(t *testing.T) {
	var first turns
	if got := first.classOfRequest(&rpc.API{Key: fetchKey}, "highwater-console"); got != admission.Background {
		t.Errorf("a fetch has the class %v", got)
	}
	if got := first.classOfRequest(&rpc.API{Key: apiVersionsKey}, "highwater-console"); got != admission.Client {
		t.Errorf("another request has the class %v", got)
	}
}

func TestReportsWaitWithoutHoldingAProcessor(t *testing.T) {
	processors := admission.NewGate(1, time.Now)
	w := start(t, Config{turnGate: func(time.Time) *admission.Gate { return processors }}, map[int16]rpc.Handler{produceKey: func(r *rpc.Request) *rpc.Pending {
		defer r.TakeReportTurn().Leave()
		return echo(r)
	}})
	other := w.reports.Enter(admission.Client)
	asker, producer := w.dial(), w.dial()
	asker.send(frame(produceKey, 0, 1, false, []byte("report")))
	wait.Until(t, "the report waits", func() bool { return w.reports.Stats().Waiting[admission.Client] == 1 })
	producer.send(frame(echoKey, 0, 1, false, []byte("record")))
	producer.expect(1, "record")
	other.Leave()
	asker.expect(1, "report")
}
