package api

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/standby"
	"github.com/highwater/highwater/internal/transport/rpc"
)

func TestWhoIsSentBackToBootstrap(t *testing.T) {
	metadata := func(version int16, topics []kmsg.MetadataRequestTopic) kmsg.Request {
		return &kmsg.MetadataRequest{Version: version, Topics: topics}
	}
	var all []kmsg.MetadataRequestTopic
	none, one := []kmsg.MetadataRequestTopic{}, []kmsg.MetadataRequestTopic{{Topic: new("orders")}}
	consumer, admin := &rpc.Conn{Software: javaClient, NamesBroker: true}, &rpc.Conn{Software: javaClient}
	f := func(name string, c *rpc.Conn, req kmsg.Request, want bool) {
		t.Helper()
		if got := canBeSentBack(c, req); got != want {
			t.Errorf("%s: got %t", name, got)
		}
	}
	f("a consumer's topic", consumer, metadata(13, one), true)
	f("a consumer's pattern", consumer, metadata(13, all), true)
	f("a version without the error", consumer, metadata(12, one), false)
	f("another request", consumer, kmsg.NewPtrFindCoordinatorRequest(), false)
	f("the admin client's refresh", admin, metadata(13, none), true)
	f("the admin client's listTopics", admin, metadata(13, all), false)
	f("a bootstrap connection", admin, metadata(13, one), false)
	f("franz-go", &rpc.Conn{Software: "kgo", NamesBroker: true}, metadata(13, one), false)
}

func TestSignpostGetsTheClientsAnswer(t *testing.T) {
	w := newWorld(t)
	w.apply(&schema.RegisterBrokerRecord{BrokerID: 1, BrokerEpoch: 200, EndPoints: []schema.RegisterBrokerRecordBrokerEndpoint{{Name: w.conn.Listener, Host: "h", Port: 1}}})
	for n := 1; n <= 3; n++ {
		w.topic(n, fmt.Sprint("topic-", n), structsPerPiece, 2)
	}
	waits := 0
	w.Limits.AutoCreateTopicsEnable, w.AutoCreate = true, func(*rpc.Request, []string) {}
	w.AwaitTopics = func([]string, func()) func() {
		waits++
		return func() { waits-- }
	}
	f := func(name string, h rpc.Handler, req kmsg.Request) {
		t.Helper()
		r, p := w.begin(h, req)
		finish(r, p)
		want := sent(t, &r.Response)
		got := w.answerSignpost(w.request(req), &standby.ClientRequest{
			Listener: w.conn.Listener, Principal: w.conn.Principal, RemoteAddress: w.conn.Remote.String(),
			APIKey: req.Key(), APIVersion: req.GetVersion(), Body: schema.AppendMessage(nil, req),
		}).Response
		if !bytes.Equal(got, want) || waits != 0 {
			t.Errorf("%s: got %d bytes, want %d; %d waits are left", name, len(got), len(want), waits)
		}
	}
	f("an answer in pieces", w.Metadata, &kmsg.MetadataRequest{Version: 12})
	f("a new topic", w.Metadata, &kmsg.MetadataRequest{Version: 12, AllowAutoTopicCreation: true, Topics: []kmsg.MetadataRequestTopic{{Topic: new("new")}}})
	f("the first group", w.FindCoordinator, &kmsg.FindCoordinatorRequest{Version: 4, CoordinatorKeys: []string{"g"}})
}
