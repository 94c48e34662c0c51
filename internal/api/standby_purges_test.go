package api

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/transport/rpc"
)

func TestPurgeAfterPromotion(t *testing.T) {
	const topic, refused = "app-repartition", "-1/POLICY_VIOLATION"
	w := newWorld(t)
	w.topic(1, topic, 1, 1)
	w.produceTo(topic, 0, 10)
	conn := new(rpc.Conn)
	f := func(software string, offset int, want string) {
		t.Helper()
		handle := func(r *rpc.Request) *rpc.Pending {
			r.Conn, conn.Software = conn, software
			return w.DeleteRecords(r)
		}
		got := deleted(call(w, handle, deleteRequest(2, 0, topic, 0, offset), kmsg.NewPtrDeleteRecordsResponse()))
		if got != topic+"-0:"+want+" " {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	f(javaClient, 1, "1")

	w.lead(1, 0, 1)
	w.apply(pair.State{Promotion: pair.Promotion{FirstLeaderEpoch: 1, Time: w.now.UnixMilli()}}.Record())
	w.produceTo(topic, 0, 10)
	f(javaClient, 15, refused)
	f("highwater", 2, "2")

	w.now = w.now.Add(purgePause)
	f(javaClient, 10, refused)
	f(javaClient, 15, "15")
	f(javaClient, 16, "16")

	conn = new(rpc.Conn) // an instance that was cut off until now
	f(javaClient, 17, refused)
	w.now = w.now.Add(returnPause)
	f(javaClient, 17, "17")
}
