//go:build integration

package extremes

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

var (
	seed     = flag.Uint64("seed", 1, "of the clients' choices")
	requests = flag.Int("requests", 15_000, "how many requests to send")
	home     = flag.String("home", "", "an empty directory in which to keep the node's files")
)

var properties = []string{
	"offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3", "share.coordinator.state.topic.num.partitions=3",
	"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS",
	// Timers must fire during the test.
	"group.min.session.timeout.ms=0", "group.streams.initial.rebalance.delay.ms=0",
	"transaction.abort.timed.out.transaction.cleanup.interval.ms=100", "offsets.retention.check.interval.ms=2000",
	"group.consumer.min.heartbeat.interval.ms=10", "group.consumer.heartbeat.interval.ms=100",
	"group.consumer.min.session.timeout.ms=100", "group.consumer.session.timeout.ms=1000", "group.consumer.assignment.interval.ms=0",
	"group.streams.min.heartbeat.interval.ms=10", "group.streams.heartbeat.interval.ms=100",
	"group.streams.min.session.timeout.ms=100", "group.streams.session.timeout.ms=1000",
	"group.share.min.heartbeat.interval.ms=10", "group.share.heartbeat.interval.ms=100",
	"group.share.min.session.timeout.ms=100", "group.share.session.timeout.ms=1000",
	"share.coordinator.snapshot.update.records.per.snapshot=200",
	// Kafka has to load every record, not only those that compaction leaves.
	"log.cleaner.enable=false",
}

// TestExtremeRequests is described in the package comment.
func TestExtremeRequests(t *testing.T) {
	n := peer.Started(t, peer.Options{Software: peer.Highwater, ID: nodeID, Home: *home, Properties: properties})
	w := newWorld(t, n.Controller(), n.Addr())
	prepare(t, n, w)

	count := tally{sent: map[kmsg.Key]int{}, succeeded: map[kmsg.Key]int{}}
	const workers = 6
	var running sync.WaitGroup
	for i := range uint64(workers) {
		running.Go(func() { work(t, n, w, &count, rand.New(rand.NewPCG(*seed, i)), *requests/workers+1) })
	}
	running.Wait()
	count.check(t)
	noBugs(t, n)
	if t.Failed() {
		t.Fatalf("seed %d", *seed)
	}

	before := loaded(t, n)
	if err := n.Stop(); err != nil {
		t.Fatal(err)
	}
	if _, err := n.Start(); err != nil {
		t.Fatal(err)
	}
	sameNames(t, "after a restart", before, loaded(t, n))
	if err := n.Stop(); err != nil {
		t.Fatal(err)
	}
	noBugs(t, n)

	k := peer.Open(t, peer.Existing{Software: peer.Kafka, ID: nodeID, Home: n.Home(), Broker: port(n.Addr()), Controller: port(n.Controller())})
	if _, err := k.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if complaint := kafkaComplaint.FindString(k.Output()); complaint != "" {
			t.Errorf("Kafka: %.3000s", long.ReplaceAllString(complaint, "…"))
		}
	}()
	sameNames(t, "in Kafka", before, loaded(t, k))
}

var (
	// kafkaComplaint matches what Kafka logs if it can't load or apply a record.
	kafkaComplaint = regexp.MustCompile(`(?i).*(ERROR .*(load|replay|deserializ)|Encountered .*fault).*(\n.*){0,8}`)
	bug            = regexp.MustCompile(`(?m)^.*(panic|invariant broken|could not load coordinator|could not encode).*(\n.*){0,20}`)
	long           = regexp.MustCompile(`x{50,}|(\\xff|\xff|\x{fffd}){50,}`)
)

func noBugs(t *testing.T, n peer.Node) {
	t.Helper()
	if text := bug.FindString(n.Output()); text != "" {
		t.Errorf("the node printed: %.5000s", long.ReplaceAllString(text, "…"))
	}
}

func port(addr string) int {
	n, _ := strconv.Atoi(addr[strings.LastIndex(addr, ":")+1:])
	return n
}

// prepare creates the topics, and records that the share groups can acquire.
func prepare(t *testing.T, n peer.Node, w *world) {
	t.Helper()
	create := peer.CreateTopics(peer.NewTopic("t0", 3, 1), peer.NewTopic("t1", 2, 1))
	create.Version = 7
	must[*kmsg.CreateTopicsResponse](t, n.Addr(), create)
	for kind, key := range []string{"g", "x", "g:AAAAAAAAAAAAAAAAAAAAAQ:0"} {
		wait.Until(t, "a coordinator", func() bool {
			find := &kmsg.FindCoordinatorRequest{Version: 6, CoordinatorType: int8(kind), CoordinatorKeys: []string{key}}
			return must[*kmsg.FindCoordinatorResponse](t, n.Addr(), find).Coordinators[0].ErrorCode == 0
		})
	}
	for _, topic := range must[*kmsg.MetadataResponse](t, n.Addr(), &kmsg.MetadataRequest{Version: 12}).Topics {
		w.topics.Store(*topic.Topic, topic.TopicID)
	}
	earliest := &kmsg.IncrementalAlterConfigsRequest{Version: 1}
	for i := range groupsOfAKind {
		earliest.Resources = append(earliest.Resources, kmsg.IncrementalAlterConfigsRequestResource{
			ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: fmt.Sprint("share", i),
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "share.auto.offset.reset", Value: kmsg.StringPtr("earliest")}},
		})
	}
	must[*kmsg.IncrementalAlterConfigsResponse](t, n.Addr(), earliest)
	producer, err := kgo.NewClient(kgo.SeedBrokers(n.Addr()), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.ProducerBatchMaxBytes(512))
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	records := make([]*kgo.Record, 3000)
	for i := range records {
		records[i] = &kgo.Record{Topic: "t0", Value: make([]byte, 100)}
	}
	if err := producer.ProduceSync(context.Background(), records...).FirstErr(); err != nil {
		t.Fatal(err)
	}
}

// maxWaiting limits a worker's connections whose request is waiting for other members or records.
const maxWaiting = 20

// work sends the requests of some clients of each role.
func work(t *testing.T, n peer.Node, w *world, count *tally, r *rand.Rand, requests int) {
	var clients []*client
	for _, role := range slices.Concat(roles, roles[:4]) {
		clients = append(clients, &client{role: role, world: w, r: r})
	}
	conns := map[*client]net.Conn{} // a share session belongs to its connection
	var waiting []net.Conn
	var running sync.WaitGroup
	defer func() {
		for _, c := range slices.AppendSeq(waiting, maps.Values(conns)) {
			c.Close()
		}
		running.Wait()
	}()
	for requests > 0 && count.failures.Load() < 10 {
		c := pick(r, clients...)
		req, clientID := c.next()
		frame := encode(req, clientID)
		if frame == nil {
			continue
		}
		requests--
		if conns[c] == nil {
			conn, err := net.Dial("tcp", map[bool]string{false: n.Addr(), true: n.Controller()}[c.controller])
			if err != nil {
				t.Error(err)
				return
			}
			conns[c] = conn
		}
		conn, done := conns[c], make(chan struct{})
		running.Go(func() {
			defer close(done)
			resp, err := exchange(conn, req, frame)
			count.add(req, resp, err)
			if err == nil {
				c.learn(resp)
			} else if !mayWait(req) || (!errors.Is(err, net.ErrClosed) && !errors.Is(err, os.ErrDeadlineExceeded)) {
				count.failures.Add(1)
				t.Errorf("%v, after %s from client %.20q", err, describe(req), clientID)
			}
		})
		var giveUp <-chan time.Time
		if mayWait(req) {
			giveUp = time.After(10 * time.Millisecond)
		}
		select {
		case <-done:
		case <-giveUp:
			delete(conns, c)
			waiting = append(waiting, conn)
			if len(waiting) > maxWaiting {
				waiting[0].Close()
				waiting = waiting[1:]
			}
		}
	}
}

// tally counts the requests of each API.
type tally struct {
	mu              sync.Mutex
	sent, succeeded map[kmsg.Key]int
	failures        atomic.Int32
}

func (c *tally) add(req kmsg.Request, resp kmsg.Response, err error) {
	good := err == nil && succeeded(reflect.ValueOf(resp))
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sent[kmsg.Key(req.Key())]++
	if good {
		c.succeeded[kmsg.Key(req.Key())]++
	}
}

// check fails if the clients didn't get past the first checks, because such a run proves nothing.
func (c *tally) check(t *testing.T) {
	t.Helper()
	for _, key := range slices.Sorted(maps.Keys(c.sent)) {
		t.Logf("%-38s %7d sent, %7d without an error", key.Name(), c.sent[key], c.succeeded[key])
	}
	for _, key := range []kmsg.Key{kmsg.SyncGroup, kmsg.ConsumerGroupHeartbeat, kmsg.StreamsGroupHeartbeat, kmsg.ShareFetch, kmsg.EndTxn,
		kmsg.WriteShareGroupState, kmsg.CreateTopics, kmsg.BrokerHeartbeat} {
		if c.succeeded[key] == 0 && !t.Failed() {
			t.Errorf("no %s succeeded", key.Name())
		}
	}
}

// loaded waits until every shard of every coordinator answers, and returns the names of the share
// groups and the transactional ids. These don't expire during the test.
func loaded(t *testing.T, n peer.Node) (names []string) {
	t.Helper()
	for i := range 30 { // enough keys to reach each partition
		key := fmt.Sprint("probe", i)
		wait.Until(t, "the coordinators of "+key, func() bool {
			group := must[*kmsg.OffsetFetchResponse](t, n.Addr(), &kmsg.OffsetFetchRequest{Version: 7, Group: key})
			txn := must[*kmsg.DescribeTransactionsResponse](t, n.Addr(), &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{key}})
			share := must[*kmsg.ReadShareGroupStateSummaryResponse](t, n.Addr(), &kmsg.ReadShareGroupStateSummaryRequest{GroupID: key,
				Topics: []kmsg.ReadShareGroupStateSummaryRequestTopic{{TopicID: [16]byte{1}, Partitions: make([]kmsg.ReadShareGroupStateSummaryRequestTopicPartition, 1)}}})
			const loading, notCoordinator = 14, 16 // with COORDINATOR_NOT_AVAILABLE in between
			return !slices.ContainsFunc([]int16{group.ErrorCode, txn.TransactionStates[0].ErrorCode, share.Topics[0].Partitions[0].ErrorCode},
				func(code int16) bool { return code >= loading && code <= notCoordinator })
		})
	}
	for _, g := range must[*kmsg.ListGroupsResponse](t, n.Addr(), &kmsg.ListGroupsRequest{Version: 5}).Groups {
		if g.GroupType == "share" {
			names = append(names, "group "+g.Group)
		}
	}
	for _, x := range must[*kmsg.ListTransactionsResponse](t, n.Addr(), &kmsg.ListTransactionsRequest{}).TransactionStates {
		names = append(names, "transactional id "+x.TransactionalID)
	}
	slices.Sort(names)
	return names
}

func sameNames(t *testing.T, where string, want, got []string) {
	t.Helper()
	for _, name := range want {
		if _, ok := slices.BinarySearch(got, name); !ok {
			t.Errorf("%s, %.60q is missing", where, name)
		}
	}
}
