package node

import (
	"errors"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// autoCreation tracks the topics that this node is creating because a client has named them.
type autoCreation struct {
	mu     sync.Mutex
	asking map[string]bool
	// logged is the time at which a topic's error was last logged. It prevents retrying clients
	// from flooding the log.
	logged map[string]time.Time
	// waits has the requests that wait for each topic.
	waits map[string]map[*topicWait]struct{}
}

// topicWait is a request that waits for topics.
type topicWait struct {
	missing int // guarded by autoCreation.mu
	done    func()
}

// awaitTopics implements api.Broker.AwaitTopics.
func (n *Node) awaitTopics(names []string, done func()) (cancel func()) {
	a, w := &n.broker.creation, &topicWait{missing: len(names), done: done}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.waits == nil {
		a.waits = map[string]map[*topicWait]struct{}{}
	}
	image := n.Image() // arrived sees any later one
	for _, name := range names {
		if a.waits[name] == nil {
			a.waits[name] = map[*topicWait]struct{}{}
		}
		a.waits[name][w] = struct{}{}
		if image.Topic(name) != nil {
			a.settleLocked(name)
		}
	}
	return func() { a.forget(w, names) }
}

func (a *autoCreation) forget(w *topicWait, names []string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, name := range names {
		delete(a.waits[name], w)
		if len(a.waits[name]) == 0 {
			delete(a.waits, name)
		}
	}
}

// settleLocked ends the waits for a topic that exists now, or could not be created.
func (a *autoCreation) settleLocked(name string) {
	for w := range a.waits[name] {
		w.missing--
		if w.missing == 0 {
			w.done()
		}
	}
	delete(a.waits, name)
}

// arrived ends the waits for the topics in an image. The controller creates a topic together with
// its leaders.
func (a *autoCreation) arrived(u *update) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for name := range a.waits {
		if u.image.Topic(name) != nil {
			a.settleLocked(name)
		}
	}
}

// logAgain is the minimum time between two log lines about the same topic.
const logAgain = time.Minute

// autoCreate asks the controller to create topics that a client needs, skipping those that this
// node is already creating. It acts on behalf of client, or as this broker if client is nil.
func (n *Node) autoCreate(client *rpc.Request, names []string) {
	c := n.Config()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Version = req.MaxVersion()
	req.TimeoutMillis = int32(c.RequestTimeout().Milliseconds())
	a := &n.broker.creation
	a.mu.Lock()
	if a.asking == nil {
		a.asking = map[string]bool{}
	}
	for _, name := range names {
		if !a.asking[name] {
			a.asking[name] = true
			req.Topics = append(req.Topics, creatableTopic(c, name))
		}
	}
	a.mu.Unlock()
	if len(req.Topics) == 0 {
		return
	}
	var send kmsg.Request = req
	if client != nil {
		send = api.Wrap(req, client.ClientID, client.Conn)
	}
	n.ask(send, time.Now().Add(c.RequestTimeout()), func(m kmsg.Response, err error) {
		if env, ok := m.(*kmsg.EnvelopeResponse); ok && err == nil {
			m, err = api.Unwrap(req, env)
		}
		resp, _ := m.(*kmsg.CreateTopicsResponse)
		for i := range req.Topics {
			fault := err
			if err == nil && i < len(resp.Topics) {
				fault = kerr.ForCode(resp.Topics[i].ErrorCode)
				if coded, ok := errors.AsType[*kerr.Error](fault); ok && resp.Topics[i].ErrorMessage != nil {
					fault = coded.With("%s", *resp.Topics[i].ErrorMessage)
				}
				// After NOT_CONTROLLER, the client's next attempt reaches the new controller.
				if code := resp.Topics[i].ErrorCode; code == kerr.TopicAlreadyExists.Code || code == kerr.NotController.Code {
					fault = nil
				}
			}
			n.autoCreated(req.Topics[i].Topic, fault)
		}
	})
}

// autoCreated records the result for one topic.
func (n *Node) autoCreated(name string, err error) {
	a, now := &n.broker.creation, time.Now()
	a.mu.Lock()
	delete(a.asking, name)
	if err != nil {
		a.settleLocked(name)
	}
	log := err != nil && now.Sub(a.logged[name]) >= logAgain
	if log {
		if len(a.logged) >= maxNotices || a.logged == nil {
			a.logged = map[string]time.Time{}
		}
		a.logged[name] = now
	}
	a.mu.Unlock()
	if !log {
		return
	}
	more := []any{"topic", name, "error", err}
	i := slices.IndexFunc(config.InternalTopics, func(t config.InternalTopic) bool { return t.Name == name })
	if i >= 0 && errors.Is(err, kerr.InvalidReplicationFactor) {
		more = append(more, "fix", "start enough brokers, or lower "+config.InternalTopics[i].ReplicationFactorKey+" on all nodes; the topic keeps that factor when brokers join, so with 1 a lost disk loses its records")
	}
	n.log.Warn("could not create topic for clients", more...)
}

// creatableTopic returns the settings of an automatically created topic. An internal topic gets the
// settings that its coordinator needs, and any other topic gets the defaults. As in Kafka, these
// are the controller's defaults unless this broker's own file sets them.
func creatableTopic(c *config.Broker, name string) kmsg.CreateTopicsRequestTopic {
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic, t.NumPartitions, t.ReplicationFactor = name, -1, -1
	if _, ok := c.Static("num.partitions"); ok {
		t.NumPartitions = int32(c.NumPartitions())
	}
	if _, ok := c.Static("default.replication.factor"); ok {
		t.ReplicationFactor = int16(c.DefaultReplicationFactor())
	}
	set := func(key, value string) {
		tc := kmsg.NewCreateTopicsRequestTopicConfig()
		tc.Name, tc.Value = key, &value
		t.Configs = append(t.Configs, tc)
	}
	number := func(key string, n int) { set(key, strconv.Itoa(n)) }
	switch name {
	case kafka.ConsumerOffsetsTopic:
		t.NumPartitions = int32(c.OffsetsTopicNumPartitions())
		t.ReplicationFactor = c.OffsetsTopicReplicationFactor()
		set("cleanup.policy", "compact")
		set("compression.type", "producer")
		number("segment.bytes", c.OffsetsTopicSegmentBytes())
	case kafka.TransactionStateTopic:
		t.NumPartitions = int32(c.TransactionStateLogNumPartitions())
		t.ReplicationFactor = c.TransactionStateLogReplicationFactor()
		set("cleanup.policy", "compact")
		set("compression.type", "uncompressed")
		set("unclean.leader.election.enable", "false")
		set("retention.ms", "-1")
		number("min.insync.replicas", c.TransactionStateLogMinISR())
		number("segment.bytes", c.TransactionStateLogSegmentBytes())
	case kafka.ShareGroupStateTopic:
		t.NumPartitions = int32(c.ShareCoordinatorStateTopicNumPartitions())
		t.ReplicationFactor = c.ShareCoordinatorStateTopicReplicationFactor()
		set("cleanup.policy", "delete")
		set("compression.type", "producer")
		set("retention.ms", "-1")
		number("min.insync.replicas", int(c.ShareCoordinatorStateTopicMinISR()))
		number("segment.bytes", c.ShareCoordinatorStateTopicSegmentBytes())
	}
	return t
}
