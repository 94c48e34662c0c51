package dev

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

const (
	devLabTopic = "highwater-lab"
	devLabPause = 200 * time.Millisecond // between two looks at a node
	mostEvents  = 40
)

// devLab is the lab in the console of highwater dev. It shows one partition on all nodes, under a
// small load. Its goroutines run only while a page watches it.
type devLab struct {
	nodes   []*localNode // only their ids, addresses and directories are used
	inflict func(ctx context.Context, action string, node int) error
	load    devLoad
	work    sync.WaitGroup

	mu       sync.Mutex // guards the fields below
	watchers int
	stop     context.CancelFunc
	picture  labPicture
}

// labPicture is what the page shows. Its slices are replaced, never changed, except for Nodes.
type labPicture struct {
	Topic string `json:"topic"`
	// Partition is the word of the node that knows the newest leader. It is nil before the start.
	Partition  *labLeadership `json:"partition"`
	MinISR     int            `json:"minIsr"`
	Controller int32          `json:"controller"` // 0 if none answers
	Nodes      []labNode      `json:"nodes"`
	Load       loadCounts     `json:"load"`
	Events     []labEvent     `json:"events"`
}

type labLeadership struct {
	Leader   int32   `json:"leader"`
	Epoch    int32   `json:"epoch"`
	Replicas []int32 `json:"replicas"`
	ISR      []int32 `json:"isr"`
}

type labNode struct {
	ID        int       `json:"id"`
	Address   string    `json:"address"`
	Condition condition `json:"condition"`
	// Believes and HighWatermark are from the node's last answer.
	Believes      *labLeadership `json:"believes"`
	HighWatermark int64          `json:"highWatermark"`
	Log           []epochRange   `json:"log"`
}

type labEvent struct {
	At   int64  `json:"at"`
	Kind string `json:"kind"` // fault, repair, election, isr or truncation
	Node int    `json:"node"` // for an election, the leader before it
	Text string `json:"text"`
}

func newDevLab(nodes []*localNode, inflict func(context.Context, string, int) error) *devLab {
	l := &devLab{nodes: nodes, inflict: inflict, picture: labPicture{Topic: devLabTopic, MinISR: len(nodes)/2 + 1, Events: []labEvent{}}}
	for _, v := range nodes {
		l.picture.Nodes = append(l.picture.Nodes, labNode{ID: v.id, Address: v.addr(), Condition: starting, Log: []epochRange{}})
	}
	return l
}

// seeds returns the nodes' addresses, first those that work.
func (l *devLab) seeds() (addrs []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, wanted := range []bool{true, false} {
		for _, n := range l.picture.Nodes {
			if (n.Condition == running) == wanted {
				addrs = append(addrs, n.Address)
			}
		}
	}
	return addrs
}

// Watch implements console.Lab.
func (l *devLab) Watch(ctx context.Context) func() any {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.watchers++
	if l.watchers == 1 {
		var watched context.Context
		watched, l.stop = context.WithCancel(context.Background())
		for i := range l.nodes {
			l.work.Go(func() { l.watchNode(watched, i) })
		}
		l.work.Go(func() { l.watchQuorum(watched) })
		l.work.Go(func() { l.load.run(watched, l.seeds()) })
	}
	context.AfterFunc(ctx, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.watchers--
		if l.watchers == 0 {
			l.stop()
		}
	})
	return func() any {
		l.mu.Lock()
		defer l.mu.Unlock()
		p := l.picture
		p.Nodes, p.Load = slices.Clone(p.Nodes), l.load.counts()
		return p
	}
}

// Do implements console.Lab.
func (l *devLab) Do(ctx context.Context, action string, node int) error {
	switch action {
	case "acks-all", "acks-1":
		from, err := l.prepareTopic(ctx)
		if err != nil {
			return err
		}
		return l.load.start(l.seeds(), action == "acks-all", from)
	case "pause":
		l.load.pause()
		return nil
	}
	return l.inflict(ctx, action, node)
}

// close stops the lab after its last page has ended.
func (l *devLab) close() {
	l.load.close()
	l.work.Wait()
}

// prepareTopic creates the topic if need be, and returns an offset that is committed.
func (l *devLab) prepareTopic(ctx context.Context) (committed int64, err error) {
	l.mu.Lock()
	p, minISR := l.picture.Partition, l.picture.MinISR
	if p != nil && p.Leader > 0 && int(p.Leader) <= len(l.nodes) {
		committed = l.picture.Nodes[p.Leader-1].HighWatermark
	}
	l.mu.Unlock()
	if p != nil {
		return committed, nil
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: devLabTopic, NumPartitions: 1, ReplicationFactor: int16(len(l.nodes)),
		Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: "min.insync.replicas", Value: new(strconv.Itoa(minISR))}}}}
	asker := newAsker(5 * time.Second)
	defer asker.close()
	r, err := asker.ask(ctx, l.seeds()[0], req)
	if err != nil {
		return 0, fmt.Errorf("create topic %s: %w", devLabTopic, err)
	}
	if t := r.(*kmsg.CreateTopicsResponse).Topics[0]; t.ErrorCode != 0 && t.ErrorCode != kerr.TopicAlreadyExists.Code {
		return 0, fmt.Errorf("create topic %s: %w", devLabTopic, client.CodeError(t.ErrorCode, t.ErrorMessage))
	}
	return 0, nil
}

// asker sends single requests to nodes, without retries.
type asker struct {
	timeout time.Duration
	clients map[string]*kgo.Client
}

func newAsker(timeout time.Duration) *asker { return &asker{timeout, map[string]*kgo.Client{}} }

func (a *asker) ask(ctx context.Context, addr string, req kmsg.Request) (_ kmsg.Response, err error) {
	if a.clients[addr] == nil {
		if a.clients[addr], err = kgo.NewClient(kgo.SeedBrokers(addr), kgo.DisableClientMetrics()); err != nil {
			return nil, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	return a.clients[addr].SeedBrokers()[0].Request(ctx, req)
}

func (a *asker) close() {
	for _, c := range a.clients {
		c.Close()
	}
}

func (l *devLab) watchQuorum(ctx context.Context) {
	asker := newAsker(time.Second)
	defer asker.close()
	for ctx.Err() == nil {
		req := kmsg.NewPtrDescribeQuorumRequest()
		req.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: kafka.ClusterMetadataTopic, Partitions: make([]kmsg.DescribeQuorumRequestTopicPartition, 1)}}
		var active int32
		if r, err := asker.ask(ctx, l.seeds()[0], req); err == nil {
			if t := r.(*kmsg.DescribeQuorumResponse).Topics; len(t) == 1 && len(t[0].Partitions) == 1 && t[0].Partitions[0].ErrorCode == 0 {
				active = t[0].Partitions[0].LeaderID
			}
		}
		l.mu.Lock()
		if ctx.Err() == nil {
			l.picture.Controller = active
		}
		l.mu.Unlock()
		_ = client.Sleep(ctx, 2*devLabPause) // the loop checks ctx
	}
}

// watchNode reads a node's log from its disk, which also works while it is down, and asks it what
// it knows.
func (l *devLab) watchNode(ctx context.Context, i int) {
	v, asker := l.nodes[i], newAsker(time.Second)
	defer asker.close()
	for files := (logFiles{dir: v.partitionDir(devLabTopic, 0)}); ctx.Err() == nil; _ = client.Sleep(ctx, devLabPause) {
		believes, highWatermark, err := askReplica(ctx, asker, v.addr())
		log := files.read()
		l.mu.Lock()
		l.noteLog(i, log)
		if err == nil {
			n := &l.picture.Nodes[i]
			n.Believes = believes
			if highWatermark >= 0 {
				n.HighWatermark = highWatermark
			}
			l.noteLeadership(n)
		}
		l.mu.Unlock()
	}
}

// askReplica returns what a node knows about the partition, or nil. The high watermark may be -1.
func askReplica(ctx context.Context, a *asker, addr string) (*labLeadership, int64, error) {
	req := client.LookUpTopics(devLabTopic)
	r, err := a.ask(ctx, addr, req)
	if err != nil {
		return nil, 0, err
	}
	topics := r.(*kmsg.MetadataResponse).Topics
	if len(topics) != 1 {
		return nil, 0, errors.New("no topic in the response")
	} else if len(topics[0].Partitions) == 0 {
		return nil, 0, nil
	}
	p, fetch, from := topics[0].Partitions[0], kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	from.PartitionMaxBytes = 1
	fetch.ReplicaID, fetch.SessionEpoch, fetch.Topics = -1, -1, []kmsg.FetchRequestTopic{{Topic: devLabTopic, Partitions: []kmsg.FetchRequestTopicPartition{from}}}
	highWatermark := int64(-1)
	if r, err := a.ask(ctx, addr, client.AtMost{Request: fetch, Version: 12}); err == nil { // followers answer it too
		if t := r.(*kmsg.FetchResponse).Topics; len(t) == 1 && len(t[0].Partitions) == 1 {
			highWatermark = t[0].Partitions[0].HighWatermark
		}
	}
	return &labLeadership{p.Leader, p.LeaderEpoch, p.Replicas, append([]int32{}, p.ISR...)}, highWatermark, nil
}

// The functions below explain changes. Except for setCondition, the caller holds mu.

func (l *devLab) setCondition(id int, now condition) {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := &l.picture.Nodes[id-1]
	was := n.Condition
	switch n.Condition = now; {
	case was == now || (was == starting && now == running):
	case now == dead:
		l.tell("fault", id, "Node %d is dead. The kernel has closed its connections, so the others notice at once.", id)
	case now == frozen:
		l.tell("fault", id, "Node %d is frozen. Its connections stay open, so the others notice only its silence.", id)
	case now == cutOff:
		l.tell("fault", id, "Node %d is cut off from the other nodes. Clients still reach it.", id)
	case now == starting:
		l.tell("repair", id, "Node %d starts again, with the log on its disk.", id)
	default:
		l.tell("repair", id, "Node %d hears the others again.", id)
	}
	l.steerLoad()
}

func (l *devLab) tell(kind string, node int, format string, args ...any) {
	old := l.picture.Events
	l.picture.Events = append(slices.Clone(old[max(len(old)+1-mostEvents, 0):]), labEvent{time.Now().UnixMilli(), kind, node, fmt.Sprintf(format, args...)})
}

// steerLoad takes the clients away from a silent node once it is replaced. Otherwise the lab would
// show their request timeout.
func (l *devLab) steerLoad() {
	var avoided []string
	for _, n := range l.picture.Nodes {
		if p := l.picture.Partition; (n.Condition == frozen || n.Condition == cutOff) && p != nil && int(p.Leader) != n.ID {
			avoided = append(avoided, n.Address)
		}
	}
	l.load.dialer.avoid(avoided...)
}

func (l *devLab) noteLog(i int, log []epochRange) {
	n := &l.picture.Nodes[i]
	if from, to := dropped(n.Log, log); from < to && len(log) > 0 {
		l.tell("truncation", n.ID, "Node %d has dropped offsets %d to %d. They were never committed, and the new leader has other records there.", n.ID, from, to-1)
	}
	n.Log = log
}

// noteLeadership takes a node's word if it knows a newer leader, or is that leader.
func (l *devLab) noteLeadership(n *labNode) {
	was, now := l.picture.Partition, n.Believes
	switch {
	case now == nil && was != nil && n.Condition == running && !slices.ContainsFunc(l.picture.Nodes, func(n labNode) bool { return n.Believes != nil && n.Condition == running }):
		l.picture.Partition, l.picture.Events = nil, []labEvent{} // the topic was deleted
		l.load.pause()
		return
	case now == nil || (was != nil && (now.Epoch < was.Epoch || (now.Epoch == was.Epoch && int(was.Leader) != n.ID))):
		return
	}
	l.picture.Partition = now
	if was == nil {
		return
	}
	if now.Leader != was.Leader {
		l.tell("election", int(was.Leader), "%s", explainElection(was, now))
	}
	for _, id := range now.Replicas {
		switch before, after := slices.Contains(was.ISR, id), slices.Contains(now.ISR, id); {
		case before && !after && len(now.ISR) < l.picture.MinISR:
			l.tell("isr", int(id), "Node %d has left the ISR. That leaves fewer than min.insync.replicas=%d, so writes with acks=all are refused.", id, l.picture.MinISR)
		case before && !after:
			l.tell("isr", int(id), "Node %d has left the ISR, so the high watermark no longer waits for it.", id)
		case after && !before:
			l.tell("isr", int(id), "Node %d has caught up, and is in the ISR again.", id)
		}
	}
	l.steerLoad()
}

func explainElection(was, now *labLeadership) string {
	if now.Leader < 0 {
		return "The partition has no leader: no node that is known to have all committed records is alive."
	}
	s := fmt.Sprintf("Node %d leads now, in epoch %d. ", now.Leader, now.Epoch)
	if !slices.Contains(was.ISR, now.Leader) {
		return s + "It is the replica that the controller knows to have all committed records."
	}
	s += "It was in the ISR, so it has every committed record."
	candidates := slices.DeleteFunc(slices.Clone(now.Replicas), func(id int32) bool { return !slices.Contains(now.ISR, id) })
	if len(candidates) > 1 && candidates[0] == now.Leader {
		s += fmt.Sprintf(" Of those nodes that are alive, it comes first in the list of replicas %v.", now.Replicas)
	}
	return s
}
