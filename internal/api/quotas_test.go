package api

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/quota"
	"github.com/highwater/highwater/internal/security/auth"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// limit gives each client id these quotas, and forgets the usage so far.
func (w *world) limit(value float64, keys ...string) {
	q := &metadata.ClientQuota{Entity: []metadata.QuotaEntity{{Type: "client-id"}}}
	for _, key := range keys {
		q.Values = append(q.Values, metadata.QuotaValue{Key: key, Value: value})
	}
	window := quota.Window{Samples: 11, Sample: time.Second}
	w.Quotas = NewQuotas(QuotaOptions{Window: window, MutationWindow: window, Now: func() time.Time { return w.now }})
	w.Quotas.SetLimits(quota.NewLimits(slices.Values([]*metadata.ClientQuota{q})))
}

func (w *world) timed(h rpc.Handler) rpc.Handler {
	return w.Quotas.Timed([]Route{{Handle: h}})[0].Handle
}

// throttled checks that a response has this throttle time, and mutes its connection for as long.
func (w *world) throttled(r *rpc.Request, ms int) (resp kmsg.Response) {
	w.t.Helper()
	if r.Response.Throttle != time.Duration(ms)*time.Millisecond {
		w.t.Errorf("muted for %v, want %d ms", r.Response.Throttle, ms)
	}
	if !r.Response.None {
		resp = answer(w.t, r, kmsg.ResponseForKey(r.Key))
		if got, _ := resp.(kmsg.ThrottleResponse).Throttle(); int(got) != ms {
			w.t.Errorf("throttle time %d, want %d", got, ms)
		}
	}
	return resp
}

func TestProduceQuota(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", 1, 1, 2)
	for _, acks := range []int16{0, 1, -1} {
		w.limit(1000, "producer_byte_rate")
		for n := 1; n <= 3; n++ {
			r, p := w.begin(w.Produce, produceOf(9, acks, to{1, "a", 0, batchOf(t, strings.Repeat("x", 6000))}))
			if muted := r.Response.Throttle > 0; muted != (n > 1) {
				t.Errorf("acks=%d, request %d: muted %v before the response", acks, n, muted)
			}
			finish(r, p)
			w.throttled(r, max(0, n*r.Size-10_000))
		}
	}
	if end := w.end("a"); end != 9 {
		t.Errorf("%d records were written", end)
	}
}

func TestFetchQuota(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", 1, 1)
	w.fill(to{1, "a", 0, nil}, strings.Repeat("x", 6000), strings.Repeat("y", 6000), strings.Repeat("z", 50_000))
	w.limit(1000, "consumer_byte_rate")
	s := &session{w: w, v: 12}
	f := func(after time.Duration, records, throttled bool, parts ...from) {
		t.Helper()
		w.now = w.now.Add(after)
		r, _ := s.begin(0, parts...)
		resp := w.throttled(r, int(r.Response.Throttle.Milliseconds())).(*kmsg.FetchResponse)
		s.id, s.epoch = resp.SessionID, s.epoch+1
		if resp.ErrorCode != 0 || s.id == 0 || (len(resp.Topics) > 0) != records || (resp.ThrottleMillis > 0) != throttled {
			t.Errorf("error %d, session %d, %d topics, throttle time %d", resp.ErrorCode, s.id, len(resp.Topics), resp.ThrottleMillis)
		}
	}
	f(0, true, false, from{1, "a", 0, 0, 0}) // cut to the size of the window
	f(0, false, true, from{1, "a", 0, 1, 0})
	f(6*time.Second, false, true)
	f(6*time.Second, true, false)                        // the empty responses didn't count
	f(12*time.Second, true, true, from{1, "a", 0, 2, 0}) // larger than the window
	f(0, false, true)
}

func TestRequestQuota(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", 1, 1, 2)
	beside(w).answer = func(req kmsg.Request) (kmsg.Response, error) { return req.ResponseKind(), nil }
	f := func(h rpc.Handler, req kmsg.Request, work time.Duration, want int) {
		t.Helper()
		w.limit(1, "request_percentage")
		r, p := w.begin(w.timed(func(r *rpc.Request) *rpc.Pending {
			w.now = w.now.Add(work * time.Millisecond)
			return h(r)
		}), req)
		w.now = w.now.Add(2 * time.Second) // waiting is free
		r.Continue()
		finish(r, p)
		w.throttled(r, want)
	}
	f(w.Metadata, &kmsg.MetadataRequest{Version: 12}, 100, 0)
	f(w.Metadata, &kmsg.MetadataRequest{Version: 12}, 103, 300)
	f(w.Metadata, &kmsg.MetadataRequest{Version: 12}, 900, 1000)
	f(testAPIVersions(BrokerListener, 1).Handle, &kmsg.ApiVersionsRequest{Version: 2}, 103, 300)
	f(Forward(w.Ask, time.Second), createTopics(7, "t"), 103, 300)
	f(w.Produce, produceOf(9, -1, to{1, "a", 0, batchOf(t, "x")}), 103, 300)
	f(w.Produce, produceOf(9, 0, to{1, "a", 0, batchOf(t, "x")}), 103, 0)
	fetch := fetchReq(12, from{1, "a", 0, 0, 0})
	fetch.MaxWaitMillis = 2000
	f(w.Fetch, fetch, 103, 300)
	fetch.ReplicaID = 2
	f(w.Fetch, fetch, 103, 0)
}

func TestMutationQuotaThroughEnvelope(t *testing.T) {
	w := newWorld(t)
	w.limit(1, "controller_mutation_rate")
	c := beside(w)
	c.Quotas = w.Quotas
	c.Decide = func(_ kmsg.Request, x controller.Context, _ time.Time, done func(kmsg.Response, error)) {
		done(&kmsg.CreateTopicsResponse{Topics: []kmsg.CreateTopicsResponseTopic{{ErrorCode: kerr.Code(x.Admit(20))}}}, nil)
	}
	f := func(version int16, want *kerr.Error, ms int) {
		t.Helper()
		r, p := w.begin(Forward(w.Ask, time.Second), createTopics(version, "t"))
		finish(r, p)
		if got := w.throttled(r, ms).(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode; got != code(want) {
			t.Errorf("error code %d, want %v", got, want)
		}
	}
	f(6, nil, 0)
	f(6, kerr.ThrottlingQuotaExceeded, 9000)
	f(5, nil, 29_000)
	w.now = w.now.Add(29 * time.Second)
	f(7, nil, 0)

	r, p := w.begin(c.Envelope, Wrap(createTopics(7, "t"), "client", w.conn))
	finish(r, p)
	if r.Response.Throttle != 0 {
		t.Error("the connection of the forwarding broker is muted")
	}
}

// Transaction markers are exempt from request_percentage only if the sender may write them.
func TestMarkersAndRequestQuota(t *testing.T) {
	w := newWorld(t)
	for _, allowed := range []bool{true, false} {
		w.limit(1, "request_percentage")
		w.Authorize = func(*rpc.Conn, auth.Action) bool {
			w.now = w.now.Add(time.Second)
			return allowed
		}
		r, p := w.begin(w.timed((&Transactions{Broker: w.Broker}).WriteTxnMarkers), &kmsg.WriteTxnMarkersRequest{Version: 1})
		finish(r, p)
		if (r.Response.Throttle == 0) != allowed {
			t.Errorf("allowed %v: muted for %v", allowed, r.Response.Throttle)
		}
	}
}
