package api

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/coordinatortest"
	"github.com/highwater/highwater/internal/coordinator/group"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/security/auth"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// groupShards has two in-memory shards. Groups with names starting with "1" belong to shard 1.
type groupShards struct {
	shards [2]*coordinatortest.Runner[*group.Shard]
	failed map[int32]error
}

func (*groupShards) Led() []int32 { return []int32{0, 1} }

func (*groupShards) Partition(name string) int32 {
	if strings.HasPrefix(name, "1") {
		return 1
	}
	return 0
}

func (g *groupShards) Do(partition int32, op func(*group.Shard, time.Time, coordinator.Call) coordinator.Result, done func(kmsg.Response, error)) {
	if err := g.failed[partition]; err != nil {
		done(nil, err)
		return
	}
	c := g.shards[partition].Do(op)
	if c.Done {
		done(c.Response, c.Err)
	}
}

// configure gives the broker the default configuration.
func (w *world) configure() *config.Broker {
	c, err := config.NewBroker(config.NewProperties(map[string]string{
		"process.roles": "broker,controller", "node.id": "1", "log.dirs": "/x", "listeners": "PLAINTEXT://:9092,C://:9093",
		"controller.listener.names": "C", "controller.quorum.voters": "1@localhost:9093", "listener.security.protocol.map": "C:PLAINTEXT,PLAINTEXT:PLAINTEXT",
	}))
	if err != nil {
		w.t.Fatal(err)
	}
	w.Config = func() *config.Broker { return c }
	return c
}

func newGroups(t *testing.T) (*world, *Groups, *groupShards) {
	w := newWorld(t)
	w.topic(1, "a", 2, 1)
	w.topic(2, "b", 1, 1)
	w.configure()
	in := &groupShards{failed: map[int32]error{}}
	for i := range in.shards {
		in.shards[i] = coordinatortest.New(t, schema.LogGroup, w.Image(), func() *group.Shard {
			return group.New(group.Options{Config: w.Config, NewID: func() kafka.UUID { return kafka.UUID{1} }})
		})
	}
	return w, &Groups{Broker: w.Broker, Shards: in}, in
}

// ask sends a request to a handler and returns the decoded response.
func ask[T kmsg.Response](w *world, h rpc.Handler, req kmsg.Request, into T) T {
	w.t.Helper()
	r, p := w.begin(h, req)
	finish(r, p)
	return answer(w.t, r, into)
}

func commitOf(version int16, group string, topics ...kmsg.OffsetCommitRequestTopic) *kmsg.OffsetCommitRequest {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Version, req.Group, req.Topics = version, group, topics
	return req
}

func committed(topic string, id kafka.TopicID, partitions ...int32) kmsg.OffsetCommitRequestTopic {
	t := kmsg.OffsetCommitRequestTopic{Topic: topic, TopicID: id}
	for _, n := range partitions {
		t.Partitions = append(t.Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: n, Offset: 7, LeaderEpoch: -1})
	}
	return t
}

func commitErrors(r *kmsg.OffsetCommitResponse) string {
	var out []string
	for _, t := range r.Topics {
		for _, p := range t.Partitions {
			out = append(out, fmt.Sprintf("%s%.2x-%d:%d", t.Topic, t.TopicID[:2], p.Partition, p.ErrorCode))
		}
	}
	slices.Sort(out)
	return strings.Join(out, " ")
}

func TestOffsetCommit(t *testing.T) {
	w, g, in := newGroups(t)
	f := func(want string, req *kmsg.OffsetCommitRequest) {
		t.Helper()
		if got := commitErrors(ask(w, g.OffsetCommit, req, kmsg.NewPtrOffsetCommitResponse())); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
	none := kafka.TopicID{}
	f("a0000-0:0 a0000-1:0 a0000-2:3 x0000-0:3", commitOf(9, "g", committed("a", none, 0, 1, 2), committed("x", none, 0)))
	f("0001-0:0 0009-0:100", commitOf(10, "g", committed("", topicID(1), 0), committed("", topicID(9), 0)))
	f("x0000-0:3", commitOf(9, "g", committed("x", none, 0)))
	in.failed[0] = kerr.NotCoordinator
	f("a0000-0:16 x0000-0:3", commitOf(9, "g", committed("a", none, 0), committed("x", none, 0)))

	delete(in.failed, 0)
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Version = 10
	for _, name := range []string{"g", "1g"} {
		x := kmsg.NewOffsetFetchRequestGroup()
		x.Group = name
		x.Topics = []kmsg.OffsetFetchRequestGroupTopic{{TopicID: topicID(1), Partitions: []int32{0}}, {TopicID: topicID(9), Partitions: []int32{0}}}
		req.Groups = append(req.Groups, x)
	}
	all := kmsg.NewOffsetFetchRequestGroup()
	all.Group = "g"
	req.Groups = append(req.Groups, all)
	in.failed[1] = kerr.CoordinatorNotAvailable
	r := ask(w, g.OffsetFetch, req, kmsg.NewPtrOffsetFetchResponse())
	if len(r.Groups) != 3 || r.Groups[1].ErrorCode != kerr.NotCoordinator.Code || r.Groups[1].Group != "1g" {
		t.Fatalf("%+v", r)
	}
	if x := r.Groups[0].Topics; len(x) != 2 || x[0].Partitions[0].Offset != 7 || x[1].Partitions[0].ErrorCode != kerr.UnknownTopicID.Code {
		t.Errorf("by id: %+v", x)
	}
	if x := r.Groups[2].Topics; len(x) != 1 || x[0].TopicID != topicID(1) || len(x[0].Partitions) != 2 {
		t.Errorf("all: %+v", x)
	}

	// Version 1 has no top-level error field.
	req = kmsg.NewPtrOffsetFetchRequest()
	req.Version, req.Group, req.Topics = 1, "1g", []kmsg.OffsetFetchRequestTopic{{Topic: "a", Partitions: []int32{0}}}
	if r := ask(w, g.OffsetFetch, req, kmsg.NewPtrOffsetFetchResponse()); r.Topics[0].Partitions[0].ErrorCode != kerr.NotCoordinator.Code {
		t.Errorf("version 1: %+v", r)
	}
}

func TestRequestsWithManyGroups(t *testing.T) {
	w, g, in := newGroups(t)
	for _, name := range []string{"g", "1g", "1h"} {
		ask(w, g.OffsetCommit, commitOf(9, name, committed("a", kafka.TopicID{}, 0)), kmsg.NewPtrOffsetCommitResponse())
	}
	list := func() (out []string) {
		for _, x := range ask(w, g.ListGroups, kmsg.NewPtrListGroupsRequest(), kmsg.NewPtrListGroupsResponse()).Groups {
			out = append(out, x.Group)
		}
		return out
	}
	if got := list(); !slices.Equal(got, []string{"g", "1g", "1h"}) {
		t.Errorf("listed %q", got)
	}
	describe := kmsg.NewPtrDescribeGroupsRequest()
	describe.Version, describe.Groups = 6, []string{"1g", "g", "x"}
	got := ""
	for _, x := range ask(w, g.DescribeGroups, describe, kmsg.NewPtrDescribeGroupsResponse()).Groups {
		got += fmt.Sprintf("%s %s %d, ", x.Group, x.State, x.ErrorCode)
	}
	if want := "1g Empty 0, g Empty 0, x Dead 69, "; got != want {
		t.Errorf("described %s, want %s", got, want)
	}
	in.failed[0] = kerr.CoordinatorLoadInProgress
	remove := kmsg.NewPtrDeleteGroupsRequest()
	remove.Groups = []string{"1g", "g", "1g"}
	got = ""
	for _, x := range ask(w, g.DeleteGroups, remove, kmsg.NewPtrDeleteGroupsResponse()).Groups {
		got += fmt.Sprintf("%s %d, ", x.Group, x.ErrorCode)
	}
	if want := "1g 0, g 14, "; got != want {
		t.Errorf("deleted %s, want %s", got, want)
	}
	if r := ask(w, g.ListGroups, kmsg.NewPtrListGroupsRequest(), kmsg.NewPtrListGroupsResponse()); r.ErrorCode != kerr.CoordinatorLoadInProgress.Code {
		t.Errorf("a list without a shard that is being loaded: %+v", r)
	}
	in.failed[0] = kerr.NotCoordinator
	if got := list(); !slices.Equal(got, []string{"1h"}) {
		t.Errorf("listed %q", got)
	}
	beat := kmsg.NewPtrHeartbeatRequest()
	beat.Group = "g"
	in.failed[0] = kerr.CoordinatorLoadInProgress
	if r := ask(w, g.Heartbeat, beat, kmsg.NewPtrHeartbeatResponse()); r.ErrorCode != 0 {
		t.Errorf("a heartbeat while the group is loaded: %+v", r)
	}
}

// TestGroupAuthorization sends requests from a client that is authorized for all operations except
// one and compares the error with Kafka's.
func TestGroupAuthorization(t *testing.T) {
	w, g, _ := newGroups(t)
	asked := ""
	f := func(denied string, h rpc.Handler, req kmsg.Request, into kmsg.Response, want string) {
		t.Helper()
		asked = ""
		w.Authorize = func(_ *rpc.Conn, a auth.Action) bool {
			what := fmt.Sprintf("%v %v %s", a.Operation, a.Type, a.Name)
			if !strings.Contains(asked, what) {
				asked += what + ", "
			}
			return what != denied
		}
		got := fmt.Sprintf("%+v", ask(w, h, req, into))
		if !strings.Contains(asked, denied+",") || !strings.Contains(got, want) {
			t.Errorf("without %s: asked %s, got %s, want %s", denied, asked, got, want)
		}
	}
	join := kmsg.NewPtrJoinGroupRequest()
	join.Group = "g"
	sync := kmsg.NewPtrSyncGroupRequest()
	sync.Group = "g"
	beat := kmsg.NewPtrHeartbeatRequest()
	beat.Group = "g"
	leave := kmsg.NewPtrLeaveGroupRequest()
	leave.Group = "g"
	f("READ GROUP g", g.JoinGroup, join, kmsg.NewPtrJoinGroupResponse(), "ErrorCode:30")
	f("READ GROUP g", g.SyncGroup, sync, kmsg.NewPtrSyncGroupResponse(), "ErrorCode:30")
	f("READ GROUP g", g.Heartbeat, beat, kmsg.NewPtrHeartbeatResponse(), "ErrorCode:30")
	f("READ GROUP g", g.LeaveGroup, leave, kmsg.NewPtrLeaveGroupResponse(), "ErrorCode:30")

	commit := func() *kmsg.OffsetCommitRequest {
		return commitOf(9, "g", committed("a", kafka.TopicID{}, 0), committed("b", kafka.TopicID{}, 0))
	}
	f("READ GROUP g", g.OffsetCommit, commit(), kmsg.NewPtrOffsetCommitResponse(), "ErrorCode:30")
	f("READ TOPIC a", g.OffsetCommit, commit(), kmsg.NewPtrOffsetCommitResponse(), "ErrorCode:29")
	txn := kmsg.NewPtrTxnOffsetCommitRequest()
	txn.Group, txn.TransactionalID = "g", "x"
	txn.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: "a", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{}}}}
	f("WRITE TRANSACTIONAL_ID x", g.TxnOffsetCommit, txn, kmsg.NewPtrTxnOffsetCommitResponse(), "ErrorCode:53")
	f("READ GROUP g", g.TxnOffsetCommit, txn, kmsg.NewPtrTxnOffsetCommitResponse(), "ErrorCode:30")
	f("READ TOPIC a", g.TxnOffsetCommit, txn, kmsg.NewPtrTxnOffsetCommitResponse(), "ErrorCode:29")

	fetch := kmsg.NewPtrOffsetFetchRequest()
	fetch.Version = 9
	one, all := kmsg.NewOffsetFetchRequestGroup(), kmsg.NewOffsetFetchRequestGroup()
	one.Group, one.Topics = "g", []kmsg.OffsetFetchRequestGroupTopic{{Topic: "b", Partitions: []int32{0}}}
	all.Group = "g"
	fetch.Groups = []kmsg.OffsetFetchRequestGroup{one}
	f("DESCRIBE GROUP g", g.OffsetFetch, fetch, kmsg.NewPtrOffsetFetchResponse(), "ErrorCode:30")
	f("DESCRIBE TOPIC b", g.OffsetFetch, fetch, kmsg.NewPtrOffsetFetchResponse(), "ErrorCode:29")
	fetch.Groups = []kmsg.OffsetFetchRequestGroup{all}
	f("DESCRIBE TOPIC b", g.OffsetFetch, fetch, kmsg.NewPtrOffsetFetchResponse(), "Topics:[]")

	describe := kmsg.NewPtrDescribeGroupsRequest()
	describe.Version, describe.Groups, describe.IncludeAuthorizedOperations = 5, []string{"g"}, true
	f("DESCRIBE GROUP g", g.DescribeGroups, describe, kmsg.NewPtrDescribeGroupsResponse(), "ErrorCode:30")
	f("DELETE GROUP g", g.DescribeGroups, describe, kmsg.NewPtrDescribeGroupsResponse(), fmt.Sprint("AuthorizedOperations:", groupOperations-1<<6))
	list := kmsg.NewPtrListGroupsRequest()
	f("DESCRIBE CLUSTER kafka-cluster", g.ListGroups, list, kmsg.NewPtrListGroupsResponse(), "Group:g")
	if !strings.Contains(asked, "DESCRIBE GROUP g") {
		t.Errorf("ListGroups asked only %s", asked)
	}
	offsets := kmsg.NewPtrOffsetDeleteRequest()
	offsets.Group = "g"
	offsets.Topics = []kmsg.OffsetDeleteRequestTopic{{Topic: "a", Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{}}}}
	f("DELETE GROUP g", g.OffsetDelete, offsets, kmsg.NewPtrOffsetDeleteResponse(), "ErrorCode:30")
	f("READ TOPIC a", g.OffsetDelete, offsets, kmsg.NewPtrOffsetDeleteResponse(), "ErrorCode:29")
	remove := kmsg.NewPtrDeleteGroupsRequest()
	remove.Groups = []string{"g"}
	f("DELETE GROUP g", g.DeleteGroups, remove, kmsg.NewPtrDeleteGroupsResponse(), "ErrorCode:30")
}

func TestJavaAddress(t *testing.T) {
	f := func(in, want string) {
		t.Helper()
		if got := javaAddress(netip.MustParseAddr(in)); got != want {
			t.Errorf("%s: %s, want %s", in, got, want)
		}
	}
	f("127.0.0.1", "127.0.0.1")
	f("::ffff:10.1.2.3", "10.1.2.3")
	f("::1", "0:0:0:0:0:0:0:1")
	f("fe80::a:0%eth0", "fe80:0:0:0:0:0:a:0%eth0")
}

// TestOffsetFetchOfManyGroups tests that each group in a request gets its own response or error, in
// request order.
func TestOffsetFetchOfManyGroups(t *testing.T) {
	w, g, in := newGroups(t)
	ask(w, g.OffsetCommit, commitOf(9, "g", committed("a", kafka.TopicID{}, 0)), kmsg.NewPtrOffsetCommitResponse())
	in.failed[1] = kerr.NotCoordinator
	w.Authorize = func(_ *rpc.Conn, a auth.Action) bool {
		return a.Type != kmsg.ACLResourceTypeGroup || a.Name != "secret"
	}
	for version := int16(8); version <= 9; version++ {
		req := kmsg.NewPtrOffsetFetchRequest()
		req.Version = version
		for _, name := range []string{"secret", "unknown", "g", "1g", "g all", "unknown all"} {
			x := kmsg.NewOffsetFetchRequestGroup()
			all := false
			x.Group, all = strings.CutSuffix(name, " all")
			if !all {
				x.Topics = []kmsg.OffsetFetchRequestGroupTopic{{Topic: "a", Partitions: []int32{0, 1}}}
			}
			req.Groups = append(req.Groups, x)
		}
		got := ""
		for _, x := range ask(w, g.OffsetFetch, req, kmsg.NewPtrOffsetFetchResponse()).Groups {
			got += fmt.Sprintf("%s/%d", x.Group, x.ErrorCode)
			for _, t := range x.Topics {
				for _, p := range t.Partitions {
					got += fmt.Sprintf(" %s-%d:%d/%d,%d,%q", t.Topic, p.Partition, p.Offset, p.ErrorCode, p.LeaderEpoch, *p.Metadata)
				}
			}
			got += "\n"
		}
		want := `secret/30
unknown/0 a-0:-1/0,-1,"" a-1:-1/0,-1,""
g/0 a-0:7/0,-1,"" a-1:-1/0,-1,""
1g/16
g/0 a-0:7/0,-1,""
unknown/0
`
		if got != want {
			t.Errorf("version %d:\n%s\nwant\n%s", version, got, want)
		}
	}

	// Up to version 7, a request contains one group. Version 1 can't request all topics.
	for version := int16(1); version <= 7; version++ {
		req := kmsg.NewPtrOffsetFetchRequest()
		req.Version, req.Group = version, "g"
		req.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: "a", Partitions: []int32{0, 1}}}
		r := ask(w, g.OffsetFetch, req, kmsg.NewPtrOffsetFetchResponse())
		if p := r.Topics[0].Partitions; r.ErrorCode != 0 || p[0].Offset != 7 || p[1].Offset != -1 || p[1].ErrorCode != 0 || *p[1].Metadata != "" {
			t.Errorf("version %d: %+v", version, r)
		}
		req.Group = "1g"
		r = ask(w, g.OffsetFetch, req, kmsg.NewPtrOffsetFetchResponse())
		if version >= 2 && r.ErrorCode != kerr.NotCoordinator.Code {
			t.Errorf("version %d, another coordinator: %+v", version, r)
		}
	}
}
