//go:build integration

package extremes

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// A trial gives a cluster records, offsets, a transaction and members of all kinds of groups. It
// checks that they are still there, also after a restart.
type trial struct {
	t       *testing.T
	ctx     context.Context
	cluster *peer.Cluster
	client  *kgo.Client // idempotent

	topics, groups []string // each name gets a suffix for each kind
	configure      func()   // runs when the topics exist

	config *config.Broker // clients ask for the longest timeouts that it allows

}

// topicKinds roll a segment for each batch, so that there is something to delete.
var topicKinds = []struct {
	suffix  string
	configs []string
}{
	{"-plain", nil},
	{"-compacted", []string{"segment.ms=1", "cleanup.policy=compact,delete", "min.cleanable.dirty.ratio=0"}},
	{"-tiered", []string{"segment.ms=1", "remote.storage.enable=true", "retention.ms=-1"}},
}

// dataLimit ends a node that allocates by the size of a value. An idle node maps a quarter of it.
const dataLimit = "--data=1073741824"

func newTrial(t *testing.T, nodes int, s settings) *trial {
	limited := peer.Place{Host: "127.0.0.1", Exec: []string{"prlimit", dataLimit}}
	r := &trial{t: t, topics: []string{"t"}, groups: []string{"g"}, configure: func() {}}
	var err error
	r.config, err = s.parse()
	r.must("parse the properties", err)
	r.cluster = peer.NewCluster(t, nodes, peer.Options{Software: peer.Highwater, Properties: s.lines(), Places: []peer.Place{limited, limited}})
	r.cluster.ClientOptions = []kgo.Opt{kgo.MetadataMinAge(10 * time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond })}
	r.cluster.Start()
	r.ctx = r.cluster.Patient()
	r.client = r.cluster.Client()
	return r
}

func (r *trial) run(lacking need) {
	if lacking == writes {
		r.stop()
		return
	}
	r.createTopics()
	r.configure()
	for _, value := range []string{"1", "2", "3"} {
		r.produce(r.client, value)
	}
	want := []string{"1", "2", "3"}
	if lacking == coordinators {
		for kind, key := range []string{"g", "x", "g:AAAAAAAAAAAAAAAAAAAAAQ:0"} { // each tries to create its topic
			must[*kmsg.FindCoordinatorResponse](r.t, r.cluster.Nodes[0].Addr(),
				&kmsg.FindCoordinatorRequest{Version: 6, CoordinatorType: int8(kind), CoordinatorKeys: []string{key}})
		}
		r.expectRecords(want)
		r.stop()
		return
	}
	open := r.cluster.Client(kgo.TransactionalID("x"), kgo.TransactionTimeout(r.config.TransactionMaxTimeout()))
	r.must("begin a transaction", open.BeginTransaction())
	r.produce(open, "4")
	r.join()
	r.expectRecords(want)
	r.expectGroups()
	r.stop()
	r.cluster.Start()
	r.expectGroups()
	r.must("commit the transaction", open.EndTransaction(r.ctx, kgo.TryCommit))
	r.produce(r.client, "5")
	r.expectRecords(append(want, "4", "5"))
	r.expectGroups()
	for _, n := range r.cluster.Nodes {
		noBugs(r.t, n)
	}
}

func (r *trial) stop() {
	r.cluster.Stop()
	for _, n := range r.cluster.Nodes {
		noBugs(r.t, n)
	}
}

func (r *trial) must(what string, err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatalf("%s: %v", what, err)
	}
}

// ask returns an error if any part of the response has one.
func (r *trial) ask(req kmsg.Request) (kmsg.Response, error) {
	resp, err := r.client.Request(r.ctx, req)
	if err == nil && !succeeded(reflect.ValueOf(resp)) {
		err = fmt.Errorf("%s: %+v", kmsg.NameForKey(req.Key()), resp)
	}
	return resp, err
}

func (r *trial) try(req kmsg.Request) error {
	_, err := r.ask(req)
	return err
}

// await repeats a request until it succeeds.
func (r *trial) await(req kmsg.Request) (resp kmsg.Response) {
	r.t.Helper()
	wait.For(r.t, kmsg.NameForKey(req.Key()), func() (err error) {
		if resp, err = r.ask(req); err != nil && r.ctx.Err() != nil {
			return wait.Final(err)
		}
		return err
	})
	return resp
}

func (r *trial) topicNames() (all []string) {
	for _, name := range r.topics {
		for _, kind := range topicKinds {
			all = append(all, name+kind.suffix)
		}
	}
	return all
}

func (r *trial) createTopics() {
	create := peer.CreateTopics()
	for _, name := range r.topics {
		for _, kind := range topicKinds {
			create.Topics = append(create.Topics, peer.NewTopic(name+kind.suffix, 1, int16(len(r.cluster.Nodes)), kind.configs...))
		}
	}
	r.cluster.Settle()
	r.await(create)
	r.cluster.Settle()
}

// produce writes a record to each topic. The value is also the key.
func (r *trial) produce(c *kgo.Client, value string) {
	var records []*kgo.Record
	for _, topic := range r.topicNames() {
		records = append(records, &kgo.Record{Topic: topic, Key: []byte(value), Value: []byte(value)})
	}
	done := make(chan error, 1)
	go func() { done <- c.ProduceSync(r.ctx, records...).FirstErr() }() // ends with the client
	select {
	case err := <-done:
		r.must("produce "+value, err)
	case <-r.ctx.Done(): // an idempotent producer doesn't give up a record that it has sent
		r.must("produce "+value, r.ctx.Err())
	}
}

func (r *trial) expectRecords(want []string) {
	r.t.Helper()
	topics := r.topicNames()
	c := r.cluster.Client(kgo.ConsumeTopics(topics...), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(100*time.Millisecond))
	defer c.Close()
	got := map[string][]string{}
	for _, topic := range topics {
		for !slices.Contains(got[topic], want[len(want)-1]) {
			fetches := c.PollFetches(r.ctx)
			r.must("read "+topic, fetches.Err())
			fetches.EachRecord(func(x *kgo.Record) { got[x.Topic] = append(got[x.Topic], string(x.Value)) })
		}
		if !slices.Equal(got[topic], want) {
			r.t.Errorf("%s has %v, want %v", topic, got[topic], want)
		}
	}
}

// join gives each kind of group a member, and commits an offset for a group without members.
func (r *trial) join() {
	timeout := int32(r.config.GroupMaxSessionTimeout().Milliseconds())
	topics := r.topicNames()[:1]
	for _, name := range r.groups {
		var offsets kadm.Offsets
		offsets.AddOffset(topics[0], 0, 2, -1)
		wait.For(r.t, "a commit", func() error { return kadm.NewClient(r.client).CommitAllOffsets(r.ctx, name, offsets) })

		join := kmsg.NewPtrJoinGroupRequest()
		join.Group, join.InstanceID, join.SessionTimeoutMillis, join.RebalanceTimeoutMillis = name+"-classic", new("i"), timeout, timeout
		join.ProtocolType, join.Protocols = "other", []kmsg.JoinGroupRequestProtocol{{Name: "p"}}
		joined := r.await(join).(*kmsg.JoinGroupResponse)
		r.await(&kmsg.SyncGroupRequest{Group: join.Group, Generation: joined.Generation, MemberID: joined.MemberID,
			ProtocolType: joined.ProtocolType, Protocol: joined.Protocol})

		consumer := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		consumer.Group, consumer.MemberID, consumer.RebalanceTimeoutMillis = name+"-consumer", "m", timeout
		consumer.SubscribedTopicNames, consumer.Topics = topics, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		r.await(consumer)

		r.await(&kmsg.ShareGroupHeartbeatRequest{GroupID: name + "-share", MemberID: "m", SubscribedTopicNames: topics})

		streams := kmsg.NewPtrStreamsGroupHeartbeatRequest()
		streams.Group, streams.MemberID, streams.RebalanceTimeoutMillis, streams.ProcessID = name+"-streams", "m", timeout, new("p")
		streams.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{
			Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{{SubtopologyID: "s", SourceTopics: topics}},
		}
		streams.ActiveTasks, streams.StandbyTasks, streams.WarmupTasks = []kmsg.TaskIDs{}, []kmsg.TaskIDs{}, []kmsg.TaskIDs{}
		wait.Until(r.t, "a member of the streams group", func() bool { // franz-go can't send this request
			return slices.ContainsFunc(r.cluster.Addrs(), func(addr string) bool {
				return must[*kmsg.StreamsGroupHeartbeatResponse](r.t, addr, streams).ErrorCode == 0
			})
		})
	}
}

// expectGroups checks the offsets, and that no group has lost its member.
func (r *trial) expectGroups() {
	r.t.Helper()
	var listed kadm.ListedGroups
	wait.For(r.t, "the groups", func() (err error) {
		if listed, err = kadm.NewClient(r.client).ListGroups(r.ctx); err == nil && len(listed) == 0 {
			err = errors.New("none is listed")
		}
		return err
	})
	for _, name := range r.groups {
		// franz-go gives up if FindCoordinator fails on a connection from before the restart.
		var offsets kadm.OffsetResponses
		wait.For(r.t, "the offsets of "+name, func() (err error) {
			offsets, err = kadm.NewClient(r.client).FetchOffsets(r.ctx, name)
			return err
		})
		if o, _ := offsets.Lookup(r.topicNames()[0], 0); o.At != 2 {
			r.t.Errorf("group %s has lost its offset", name)
		}
		for _, kind := range []string{"-classic", "-consumer", "-share", "-streams"} {
			if g, ok := listed[name+kind]; !ok || g.State == "Empty" {
				r.t.Errorf("group %s has lost its member", name+kind)
			}
		}
	}
}
