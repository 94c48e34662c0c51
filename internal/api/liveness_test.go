package api

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/liveness"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/security/auth"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// Only a fetch by a broker is a sign of life. Otherwise any client could delay a failover.
func TestSignsOfLife(t *testing.T) {
	f := func(follower int32, allowed bool, want ...liveness.Kind) {
		t.Helper()
		w := newWorld(t)
		var got []liveness.Kind
		w.Observe = func(e liveness.Event) {
			got = append(got, e.Kind)
			if e.Conn != w.conn.ID || (e.Kind != liveness.Closed && (e.Node != 2 || e.Epoch != 102)) {
				t.Errorf("event %+v", e)
			}
		}
		w.Authorize = func(*rpc.Conn, auth.Action) bool { return allowed }
		ping := liveness.NewPing(kafka.BrokerID(follower), 102)
		ping.SetVersion(18)
		if r, p := w.begin(w.Fetch, ping); p != nil || r.Response.Fail != nil {
			t.Errorf("the ping waits or has failed: %v", r.Response.Fail)
		}
		if w.conn.OnClose != nil {
			w.conn.OnClose()
		}
		if !slices.Equal(got, want) {
			t.Errorf("replica %d, allowed %v: events %v, want %v", follower, allowed, got, want)
		}
	}
	f(2, true, liveness.ReplicaFetch, liveness.Closed)
	f(2, false)
	f(-1, true)
}

func TestReplaceableLeaderHoldsAcks(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "three", 1, 1, 2, 3)
	w.topic(2, "two", 1, 1, 2)
	f := func(topic int, name string, waits bool, then func(), want *kerr.Error) {
		t.Helper()
		r, p := w.begin(w.Produce, produceOf(9, 1, to{topic, name, 0, batchOf(t, "x")}))
		then()
		finish(r, p)
		if got := answer(t, r, kmsg.NewPtrProduceResponse()).Topics[0].Partitions[0].ErrorCode; p != nil != waits || got != code(want) {
			t.Errorf("%s: waits %v, error %v; want %v, %v", name, p != nil, kerr.ForCode(got), waits, want)
		}
	}
	nothing := func() {}
	f(1, "three", false, nothing, nil)
	w.replaceable = true
	f(2, "two", false, nothing, nil)
	f(1, "three", true, nothing, kerr.RequestTimedOut)
	f(1, "three", true, func() {
		w.replicate("three", 0, 2, w.end("three"))
		w.replicate("three", 0, 3, w.end("three"))
	}, nil)
	w.set.ApplyLiveness(w.now, nil, []kafka.BrokerID{2})
	f(1, "three", false, nothing, kerr.NotEnoughReplicas)
	w.set.ApplyLiveness(w.now, nil, nil)
	f(1, "three", true, func() { w.lead(1, 0, 2) }, kerr.NotLeaderOrFollower)
}

func TestUnlistedBroker(t *testing.T) {
	w := newWorld(t)
	w.HiddenBrokers = func() []kafka.BrokerID { return []kafka.BrokerID{3} }
	req := kmsg.NewPtrMetadataRequest()
	req.Version = 12
	resp := call(w, w.Metadata, req, kmsg.NewPtrMetadataResponse())
	if len(resp.Brokers) != 2 || resp.Brokers[1].NodeID != 2 || resp.ControllerID != 2 {
		t.Errorf("brokers %+v, controller %d", resp.Brokers, resp.ControllerID)
	}
}
