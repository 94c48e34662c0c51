package api

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/security/auth"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// populate gives every list in a request one element, and sets every name to "a".
func populate(v reflect.Value) {
	switch v.Kind() {
	case reflect.String:
		v.SetString("a")
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Array:
		v.Set(reflect.ValueOf(topicID(1)).Convert(v.Type()))
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		populate(v.Elem())
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		populate(v.Index(0))
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Field(i); f.CanSet() {
				populate(f)
			}
		}
	case reflect.Int8:
		if v.Type() == reflect.TypeFor[kmsg.ConfigResourceType]() {
			v.SetInt(int64(kmsg.ConfigResourceTypeTopic))
		}
	}
}

// TestEveryAPIAsks sends each version of each API to both kinds of listener. It fails if neither
// the broker nor the controller asks the authorizer about the client.
func TestEveryAPIAsks(t *testing.T) {
	b := newBank(t)
	w := b.world
	b.init("a")
	w.enableGroupProtocols()
	w.apply(&schema.DelegationTokenRecord{TokenID: "a", Owner: "a:a"})
	settings := w.Config().StaticMap()
	settings["delegation.token.secret.key"] = "s"
	conf, err := config.NewBroker(config.NewProperties(settings))
	if err != nil {
		t.Fatal(err)
	}
	w.Config = func() *config.Broker { return conf }
	client := &rpc.Conn{Principal: "User:client", Protocol: "SASL_SSL", Remote: w.conn.Remote}
	var asked []string
	w.Authorize = func(c *rpc.Conn, a auth.Action) bool {
		if c.Principal == client.Principal {
			asked = append(asked, fmt.Sprint(a.Operation, " ", a.Type))
		}
		return c.Principal != client.Principal
	}
	c := beside(w)
	c.Authorize, c.Config, c.Loaded = w.Authorize, w.Config, func() bool { return true }
	c.Decide = func(req kmsg.Request, x controller.Context, _ time.Time, done func(kmsg.Response, error)) {
		res, _ := controller.New(controller.OptionsOf(conf), w.Image(), 1, 100, w.now).Handle(x, req)
		if len(res.Records) > 0 {
			t.Errorf("%T has changed the metadata", req)
		}
		done(res.Response, nil)
	}
	versions := new(APIVersions).Handle
	c.Table = NewTable(ControllerListener, false, c.Routes(versions)...)
	groups := &Groups{Broker: w.Broker, Shards: b.groups}
	broker := NewTable(BrokerListener, false, slices.Concat(w.Routes(versions), groups.Routes(), b.Transactions.Routes(), newCrew(b).shares.Routes())...)

	// first contains checks that Kafka once lacked or documented wrongly.
	first := map[kmsg.Key]string{
		kmsg.Produce:               "WRITE TRANSACTIONAL_ID", // CVE-2018-17196
		kmsg.ConsumerGroupDescribe: "DESCRIBE GROUP",         // CVE-2026-41115
	}
	walk := func(kind Listener, table *rpc.Table, exempt ...kmsg.Key) {
		// Tokens are renewed and expired by their owners and renewers, regardless of ACLs.
		exempt = append(exempt, kmsg.ApiVersions, kmsg.SASLHandshake, kmsg.SASLAuthenticate, kmsg.RenewDelegationToken, kmsg.ExpireDelegationToken)
		for _, a := range table.APIs {
			if a == nil || slices.Contains(exempt, kmsg.Key(a.Key)) {
				continue
			}
			for v := a.Oldest; v <= a.Max; v++ {
				req := kmsg.RequestForKey(a.Key)
				populate(reflect.ValueOf(req).Elem())
				want := first[kmsg.Key(a.Key)]
				switch q := req.(type) {
				case *kmsg.ProduceRequest:
					req = b.produceIn("a", 1001, 0, 0, v)
					if v < 3 { // these have no transactions
						req, want = produceOf(v, 1, to{1, "a", 0, batchOf(t, "x")}), "WRITE TOPIC"
					}
				case *kmsg.MetadataRequest:
					q.Topics = nil
				case *kmsg.ListTransactionsRequest:
					req = kmsg.NewPtrListTransactionsRequest()
				case *kmsg.CreateDelegationTokenRequest:
					if v < 3 {
						continue // clients can only create their own tokens
					}
				}
				req.SetVersion(v)
				r := w.request(req)
				r.Conn, asked = client, nil
				finish(r, a.Handle(r))
				if len(asked) == 0 || r.Response.Fail != nil || !strings.HasPrefix(asked[0], want) {
					t.Errorf("%s version %d on a %v asked %q; failure: %v", a.Name, v, kind, asked, r.Response.Fail)
				}
			}
		}
	}
	walk(BrokerListener, broker)
	walk(ControllerListener, c.Table, kmsg.DescribeDelegationToken, kmsg.DescribeUserSCRAMCredentials) // they always fail
	if w.end("a") != 0 {
		t.Error("a record was appended")
	}
}

// TestHiddenLikeMissing checks that a response doesn't reveal whether a forbidden topic exists.
func TestHiddenLikeMissing(t *testing.T) {
	w, groups, _ := newGroups(t)
	w.topic(9, "secret", 1, 1)
	w.Authorize = allowOnly(new([]string))
	routes := append(w.Routes(nil), groups.Routes()...)
	f := func(key kmsg.Key, version int, fields string) {
		t.Helper()
		body := fmt.Sprintf(`{"Version":%d,"Acks":1,"ReplicaID":-1,"Group":"ok",%s}`, version, fields)
		hidden, missing := w.route(routes, key, body), w.route(routes, key, strings.ReplaceAll(body, "secret", "absent"))
		if strings.ReplaceAll(hidden, "secret", "absent") != missing || !strings.Contains(errorCodes(hidden), "29") {
			t.Errorf("%s:\n%s\n%s", key.Name(), hidden, missing)
		}
	}
	const topic = `"Topics":[{"Topic":"secret","Partitions":[{}]}]`
	f(kmsg.Produce, 12, topic)
	f(kmsg.Fetch, 12, topic)
	f(kmsg.ListOffsets, 9, topic)
	f(kmsg.Metadata, 12, topic+`,"IncludeTopicAuthorizedOperations":true`)
	f(kmsg.DescribeTopicPartitions, 0, topic)
	f(kmsg.DeleteRecords, 2, topic)
	f(kmsg.OffsetForLeaderEpoch, 4, topic)
	f(kmsg.OffsetCommit, 8, topic)
	f(kmsg.DescribeConfigs, 4, `"Resources":[{"ResourceType":"TOPIC","ResourceName":"secret"}]`)
}

// TestConsumerAsFollower checks that READ doesn't let a client commit records by fetching with a
// replica's ID (CVE-2018-1288).
func TestConsumerAsFollower(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "ok", 1, 1, 2)
	_, produce := w.begin(w.Produce, produceOf(12, -1, to{1, "ok", 0, batchOf(t, "x")}))
	req := fetchReq(12, from{1, "ok", 0, 1, 0})
	req.ReplicaID = 2
	for _, w.Authorize = range []Authorize{allowOnly(new([]string)), nil} {
		w.fetch(req)
		if committed, _ := produce.Done(); committed != (w.Authorize == nil) {
			t.Errorf("committed: %v", committed)
		}
	}
}

// TestSessionLosesPermission revokes READ while a fetch is waiting in a session.
func TestSessionLosesPermission(t *testing.T) {
	for _, version := range []int16{12, 17} {
		w := newWorld(t)
		w.topic(1, "a", 1, 1)
		reads := true
		w.Authorize = func(_ *rpc.Conn, a auth.Action) bool {
			return a.Name == "a" && (reads || a.Operation != kmsg.ACLOperationRead)
		}
		s := &session{w: w, v: version}
		s.end(s.begin(0, from{1, "a", 0, 0, 0}))
		r, p := s.begin(1000)
		reads = false
		w.produce(produceOf(12, 1, to{1, "a", 0, batchOf(t, "private")}))
		if got := s.end(r, p) + s.end(s.begin(0)); strings.Contains(got, "private") {
			t.Errorf("version %d, without permission: %s", version, got)
		}
		reads = true
		if got := s.end(s.begin(0)); !strings.Contains(got, "private") {
			t.Errorf("version %d, with permission: %s", version, got)
		}
	}
}

func TestControllerNotLoaded(t *testing.T) {
	c := &Controller{Authorize: allowOnly(new([]string)), Loaded: func() bool { return false }}
	if got := errorCodes(newWorld(t).route(c.Routes(nil), kmsg.Fetch, "{}")); got != "-1" {
		t.Errorf("code %s", got)
	}
}

// TestTokenClients checks who may ask for a token, at the broker and again at the controller.
func TestTokenClients(t *testing.T) {
	w := newWorld(t)
	beside(w).answer = func(req kmsg.Request) (kmsg.Response, error) { return req.ResponseKind(), nil }
	forward := Forward(w.Ask, time.Second)
	f := func(h rpc.Handler, protocol, principal string, token bool, want error) {
		t.Helper()
		r := w.request(&kmsg.CreateDelegationTokenRequest{Version: 3})
		r.Conn = &rpc.Conn{Protocol: protocol, Principal: principal, Token: token, Remote: w.conn.Remote}
		finish(r, h(r))
		if got := answer(t, r, kmsg.NewPtrCreateDelegationTokenResponse()).ErrorCode; got != kerr.Code(want) {
			t.Errorf("%+v: code %d, want %v", r.Conn, got, want)
		}
	}
	w.conn.Protocol = "PLAINTEXT" // between broker and controller
	broker, refused := w.Authorize.guardTokens(forward), kerr.DelegationTokenRequestNotAllowed
	f(broker, "SASL_SSL", "User:a", false, nil)
	f(broker, "SSL", "User:CN=a", false, nil)
	f(broker, "SSL", rpc.Anonymous, false, refused)
	f(broker, "PLAINTEXT", rpc.Anonymous, false, refused)
	f(broker, "SASL_SSL", "User:a", true, refused)
	f(forward, "SASL_SSL", "User:a", true, refused)
}
