package api

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/rpc"
)

func TestTrace(t *testing.T) {
	f := func(req kmsg.Request, decodes bool, want string) {
		t.Helper()
		table := NewTable(BrokerListener, false, Route{req.Key(), func(r *rpc.Request) *rpc.Pending {
			for i := 0; decodes && i < 2; i++ {
				decode(r, kmsg.RequestForKey(r.Key))
			}
			return nil
		}})
		Trace(table, BrokerListener)
		trace := new(rpc.Trace)
		table.Lookup(req.Key()).Handle(&rpc.Request{Key: req.Key(), Version: req.GetVersion(), Body: schema.AppendMessage(nil, req), Trace: trace})
		if got := fmt.Sprint(trace.WaitsFor, " ", trace.LongPoll, trace.Touched, trace.Subjects[:min(trace.Touched, 2)]); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
	f(&kmsg.JoinGroupRequest{Version: 5, Group: "g"}, true, "members true 1 [{group g 0}]")
	f(&kmsg.OffsetCommitRequest{Version: 8, Group: "g", Topics: []kmsg.OffsetCommitRequestTopic{{Topic: "a"}}}, true, "coordinator false 2 [{group g 0} {topic a 0}]")
	f(&kmsg.InitProducerIDRequest{TransactionalID: new("t")}, true, "coordinator false 1 [{transaction t 0}]")
	f(&kmsg.InitProducerIDRequest{}, true, "coordinator false 0 []")
	f(&kmsg.DeleteTopicsRequest{Version: 4, TopicNames: []string{"a", "b", "c", "d", "e", "f"}}, false, "controller false 6 [{topic a 0} {topic b 0}]")
	f(&kmsg.FetchRequest{Version: 12}, false, "records true 0 []")
}
