package api

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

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
