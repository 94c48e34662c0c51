package api

// These tests are about the versions that ServeOldVersions adds.

import (
	"bytes"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/security/auth"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// oldRequests returns a request in each version that Kafka 4 has dropped.
func oldRequests() (all []kmsg.Request) {
	for _, a := range schema.APIs {
		for v := a.Min - 1; !a.Removed() && v >= a.Oldest(); v-- {
			req := kmsg.RequestForKey(a.Key)
			populate(reflect.ValueOf(req).Elem())
			req.SetVersion(v)
			all = append(all, req)
		}
	}
	return all
}

// The controller's table has only the versions of Kafka 4.
func TestOldVersionsAreForwardedInCurrentOnes(t *testing.T) {
	w, _, _ := newGroups(t)
	for _, req := range oldRequests() {
		api := schema.LookupAPI(req.Key())
		if !api.Forwardable {
			continue
		}
		c, seen, theirs := beside(w), kmsg.RequestForKey(api.Key), req.ResponseKind()
		populate(reflect.ValueOf(theirs).Elem())
		theirs.(kmsg.SetThrottleResponse).SetThrottle(7)
		c.Table.APIs[api.Key].Handle = func(r *rpc.Request) *rpc.Pending {
			decode(r, seen)
			respond(r, theirs)
			return nil
		}
		r, p := w.begin(Forward(w.Ask, time.Second), req)
		finish(r, p)
		version := seen.GetVersion()
		seen.SetVersion(r.Version)
		theirs.SetVersion(r.Version)
		if version != api.Min || !bytes.Equal(seen.AppendTo(nil), req.AppendTo(nil)) || !bytes.Equal(r.Response.Buf, theirs.AppendTo(nil)) || r.Response.Throttle != 7*time.Millisecond {
			t.Errorf("%s version %d arrived in version %d as %+v, and got %+v", api.Name, r.Version, version, seen, r.Response)
		}
		pattern := kmsg.ACLResourcePatternTypeLiteral
		switch q := seen.(type) {
		case *kmsg.CreateACLsRequest:
			pattern = q.Creations[0].ResourcePatternType
		case *kmsg.DeleteACLsRequest:
			pattern = q.Filters[0].ResourcePatternType
		}
		if pattern != kmsg.ACLResourcePatternTypeLiteral {
			t.Errorf("%s has the pattern %v", api.Name, pattern)
		}
	}
}

func TestOldOffsetRequests(t *testing.T) {
	w, g, _ := newGroups(t)
	for v, want := range []struct {
		code   int16
		offset int64
	}{{kerr.UnsupportedVersion.Code, -1}, {0, 7}} {
		commit := ask(w, g.OffsetCommit, commitOf(int16(v), "g", committed("a", topicID(1), 0)), kmsg.NewPtrOffsetCommitResponse())
		req := &kmsg.OffsetFetchRequest{Version: int16(v), Group: "g", Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "a", Partitions: []int32{0}}}}
		got := ask(w, g.OffsetFetch, req, kmsg.NewPtrOffsetFetchResponse()).Topics[0].Partitions[0]
		if commit.Topics[0].Partitions[0].ErrorCode != want.code || got.ErrorCode != want.code || got.Offset != want.offset {
			t.Errorf("version %d: %s, then %+v", v, commitErrors(commit), got)
		}
	}
}

func TestStandbyRefusesOldVersions(t *testing.T) {
	w := newWorld(t)
	signpost := func(r *rpc.Request) *rpc.Pending { return w.notLeader(r, nil) }
	for v := range int16(4) {
		w.expectRecords(call(w, signpost, fetchReq(v, from{1, "a", 0, 0, 0}), kmsg.NewPtrFetchResponse()), "NOT_LEADER_OR_FOLLOWER")
		resp := call(w, signpost, produceOf(v, 1, to{1, "a", 0, batchOf(t, "x")}), kmsg.NewPtrProduceResponse())
		if got := resp.Topics[0].Partitions[0].ErrorCode; got != kerr.NotLeaderOrFollower.Code {
			t.Errorf("Produce version %d: error %d", v, got)
		}
	}
}

// oldBroker returns a function that sends a body to a broker, and reports whether it was decoded.
// The response must be valid.
func oldBroker(t *testing.T) func(key, version int16, body []byte) bool {
	w, groups, _ := newGroups(t)
	w.fill(to{1, "a", 0, nil}, "x", "y")
	w.Authorize = func(*rpc.Conn, auth.Action) bool { return true }
	w.Ask = func(_ kmsg.Request, _ time.Time, done func(kmsg.Response, error)) { done(nil, kerr.RequestTimedOut) }
	txns := &Transactions{Broker: w.Broker, Groups: groups.Shards}
	table := NewTable(BrokerListener, false, slices.Concat(w.Routes(new(APIVersions).Handle), groups.Routes(), txns.Routes())...)
	ServeOldVersions(table)
	return func(key, version int16, body []byte) bool {
		a := table.Lookup(key)
		if a == nil || version < a.Min || version >= a.Current {
			return false
		}
		r := &rpc.Request{Key: key, Version: version, Body: bytes.Clone(body), Received: w.now, Now: w.now, Conn: w.conn}
		finish(r, a.Handle(r))
		if r.Response.Fail == nil && !r.Response.None {
			answer(t, r, kmsg.ResponseForKey(key))
		}
		return r.Response.Fail == nil
	}
}

// oldTraffic returns requests that reach a log, with each codec of the old formats.
func oldTraffic(t testing.TB) (all []kmsg.Request) {
	for c := range codec.Zstd {
		for v := range int16(3) {
			all = append(all, produceOf(v, 1, to{1, "a", 0, recordtest.Messages(t, int8(v/2), compressedBatch(t, c, "x", "y"))}))
		}
	}
	for v := range int16(4) {
		all = append(all, fetchReq(v, from{1, "a", 0, 0, 0}))
	}
	return all
}

// TestMalformedOldRequests truncates each request at every byte, and puts extreme numbers there.
func TestMalformedOldRequests(t *testing.T) {
	send := oldBroker(t)
	for _, req := range append(oldRequests(), oldTraffic(t)...) {
		body := req.AppendTo(nil)
		for n := range len(body) + 1 {
			if decoded := send(req.Key(), req.GetVersion(), body[:n]); decoded != (n == len(body)) {
				t.Errorf("%T version %d, %d of %d bytes: decoded %v", req, req.GetVersion(), n, len(body), decoded)
			}
			for _, number := range []string{"\x7f\xff\xff\xff", "\xff\xff\xff\xff", "\x00\x00\x00\x00"} {
				spoiled := bytes.Clone(body)
				copy(spoiled[n:], number)
				send(req.Key(), req.GetVersion(), spoiled)
			}
		}
	}
}

func FuzzOldRequests(f *testing.F) {
	for _, req := range append(oldRequests(), oldTraffic(f)...) {
		f.Add(req.Key(), req.GetVersion(), req.AppendTo(nil))
	}
	f.Fuzz(func(t *testing.T, key, version int16, body []byte) { oldBroker(t)(key, version, body) })
}
