package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	fkerr "github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client/clientconf"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
)

// Subscription selects the topics or partitions that a consumer reads.
type Subscription struct {
	Topics  []string
	Include string // a regular expression for whole topic names; used instead of topics
	// If Assigned isn't nil, the consumer reads these partitions of its only topic without joining
	// a group. The values are the start offsets: -1 for latest, -2 for earliest.
	Assigned map[int32]int64
	// Serial delays rebalances until the next call to Poll. Until then, this consumer still owns
	// the partitions of the records returned by the previous call.
	Serial bool
}

// Consumer is a franz-go consumer that behaves like the Java client with the same properties.
type Consumer struct {
	Config     *clientconf.Config
	Client     *kgo.Client
	InGroup    bool // whether the consumer is a member of a group
	AutoCommit bool // whether the consumer commits the offsets of the records it has read
	Log        *Log
	hook       *connectionHook
	budget     pollBudget
	failed     error // why the broker rejects this client; Poll returns it
	Ready      []*kgo.Record
	MaxRecords int // Poll returns at most this many records; 0 means no limit
	// OnAssigned and OnRevoked are called when the group assigns and revokes partitions, but not
	// before begin has been called.
	OnAssigned, OnRevoked func(map[string][]int32)
	// begin unblocks the group's callbacks, which wait for begun. franz-go joins the group while
	// NewConsumer is still running, but the Java client only runs callbacks during poll.
	begin func()
	begun chan struct{}
	// joining is set once the consumer has asked a coordinator to join the group.
	joining atomic.Bool
	// abort ends all requests of the client. Closing it would wait for their retries.
	abort context.CancelCauseFunc
}

// NewConsumerConfig validates the properties of a consumer. The error is a *JavaError.
func NewConsumerConfig(props []Property) (*clientconf.Config, error) {
	return newConfig(clientconf.Consumer, props)
}

// NewConsumer creates a consumer that writes warnings to log. ctx only limits the first look at the
// cluster. The error is the one that KafkaConsumer's constructor throws.
func NewConsumer(ctx context.Context, log io.Writer, props []Property, s Subscription, more ...kgo.Opt) (*Consumer, error) {
	conf, err := NewConsumerConfig(props)
	if err != nil {
		return nil, err
	}
	if err := conf.CheckGroupProtocol(); err != nil {
		return nil, ConfigException(err)
	}
	fail := func(err error) error { return constructionError("Failed to construct kafka consumer", err) }
	c := &Consumer{Config: conf, Log: NewLog(log), begun: make(chan struct{})}
	c.begin = sync.OnceFunc(func() { close(c.begun) })
	c.hook = newHook(conf, c.Log)
	c.hook.lost = c.findCoordinator
	opts, err := conf.ConsumerOptions()
	if err != nil {
		return nil, fail(ConfigException(err))
	}
	opts = append(opts, sharedOptions(c.hook)...)
	if conf.Bool("allow.auto.create.topics") && s.Include == "" {
		opts = append(opts, kgo.AllowAutoTopicCreation())
	}
	// The probe must not consume. franz-go has a data race if it is closed while it starts to.
	connection := opts
	if s.Assigned != nil {
		start := map[int32]kgo.Offset{}
		for partition, offset := range s.Assigned {
			switch offset {
			case -1:
				start[partition] = kgo.NewOffset().AtEnd()
			case -2:
				start[partition] = kgo.NewOffset().AtStart()
			default:
				start[partition] = kgo.NewOffset().At(offset)
			}
		}
		opts = append(opts, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{s.Topics[0]: start}), kgo.ConsumeResetOffset(conf.Reset()))
	} else {
		if s.Include != "" {
			if _, err := regexp.Compile(s.Include); err != nil {
				return nil, &JavaError{Class: "java.util.regex.PatternSyntaxException", Text: err.Error()}
			}
			opts = append(opts, kgo.ConsumeRegex(), kgo.ConsumeTopics("^(?:"+s.Include+")$"))
		} else {
			opts = append(opts, kgo.ConsumeTopics(s.Topics...))
		}
		opts = append(opts, kgo.ConsumeStartOffset(conf.Start()), kgo.ConsumeResetOffset(conf.Reset()))
	}
	c.failed = c.hook.firstLook(ctx, connection, s.Topics)
	c.InGroup = s.Assigned == nil && conf.Get("group.id") != ""
	if c.InGroup {
		c.AutoCommit = conf.Bool("enable.auto.commit")
		opts = append(opts, c.groupOpts()...)
		if s.Serial {
			opts = append(opts, kgo.BlockRebalanceOnPoll())
		}
	}
	var requests context.Context
	requests, c.abort = context.WithCancelCause(context.Background())
	opts = append(append(opts, kgo.WithContext(requests), kgo.WithHooks(c)), c.budget.configure(conf)...)
	if c.Client, err = kgo.NewClient(append(opts, more...)...); err != nil {
		return nil, fail(err)
	}
	return c, nil
}

// constructionError returns the exception that a consumer's constructor throws because of err.
func constructionError(text string, err error) error {
	var j *JavaError
	if !errors.As(err, &j) {
		j = IllegalArgument(err.Error())
	}
	return &JavaError{Class: "org.apache.kafka.common.KafkaException", Text: text, Inner: j}
}

// OnBrokerWrite implements kgo.HookBrokerWrite.
func (c *Consumer) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if k := kmsg.Key(key); k == kmsg.JoinGroup || k == kmsg.ConsumerGroupHeartbeat {
		c.joining.Store(true)
	}
}

// findCoordinator forces franz-go to look up the group's coordinator again if the old one was on an
// unreachable broker. With group.protocol=consumer, franz-go would otherwise keep sending
// heartbeats to that broker forever. Sending a request to the broker makes franz-go drop its cached
// coordinator.
func (c *Consumer) findCoordinator(id int32) {
	select {
	case <-c.begun:
	default:
		return // the client may not exist yet
	}
	if !c.InGroup {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	// The broker probably won't respond, and the response doesn't matter.
	_, _ = c.Client.Broker(int(id)).RetriableRequest(ctx, kmsg.NewPtrApiVersionsRequest())
}

// firstLook warns of missing topics, and returns why the cluster rejects this client.
func (h *connectionHook) firstLook(ctx context.Context, opts []kgo.Opt, topics []string) error {
	missing, refused := probe(ctx, opts, topics)
	if len(missing) > 0 {
		h.log.Line("WARN", "org.apache.kafka.clients.NetworkClient", fmt.Sprintf("[%s] Waiting for topics that do not exist: {%s=UNKNOWN_TOPIC_OR_PARTITION}", h.client, strings.Join(missing, "=UNKNOWN_TOPIC_OR_PARTITION, ")))
	}
	return refused
}

// probe checks which of the topics are missing and whether the cluster rejects this client. In
// either case franz-go would silently retry forever. refused is the reason for the rejection. If
// the cluster doesn't respond, probe returns nothing.
func probe(ctx context.Context, opts []kgo.Opt, topics []string) (missing []string, refused error) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	cl, err := kgo.NewClient(append(append([]kgo.Opt(nil), opts...), kgo.RequestRetries(0), kgo.WithHooks())...)
	if err != nil {
		return nil, nil // the real client will report this error
	}
	defer cl.Close()
	for _, b := range cl.SeedBrokers() {
		req := kmsg.NewPtrApiVersionsRequest()
		req.ClientSoftwareName, req.ClientSoftwareVersion = "highwater", kafka.Release
		_, err := req.RequestWith(ctx, b)
		if err == nil {
			return missingTopics(ctx, b, topics), nil
		}
		if final := FinalError(err); final != nil {
			return nil, final
		}
	}
	return nil, nil
}

// missingTopics returns the topics that don't exist according to a broker.
func missingTopics(ctx context.Context, b *kgo.Broker, topics []string) (missing []string) {
	if len(topics) == 0 {
		return nil // a request without topics would return all of them
	}
	req := LookUpTopics(topics...)
	resp, err := req.RequestWith(ctx, b)
	if err != nil {
		return nil // the consumer's own requests will fail with this error too
	}
	for _, t := range resp.Topics {
		if t.Topic != nil && t.ErrorCode == fkerr.UnknownTopicOrPartition.Code {
			missing = append(missing, *t.Topic)
		}
	}
	return missing
}

func (c *Consumer) groupOpts() []kgo.Opt {
	conf := c.Config
	opts := []kgo.Opt{
		kgo.ConsumerGroup(conf.Get("group.id")),
		kgo.SessionTimeout(max(conf.Duration("session.timeout.ms"), 100*time.Millisecond)),
		kgo.HeartbeatInterval(min(conf.Duration("heartbeat.interval.ms"), conf.Duration("session.timeout.ms"))),
		kgo.RebalanceTimeout(max(min(conf.Duration("max.poll.interval.ms"), 24*time.Hour), 100*time.Millisecond)),
		kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
			<-c.begun
			if c.OnAssigned != nil {
				c.OnAssigned(partitions)
			}
		}),
		kgo.OnPartitionsRevoked(func(ctx context.Context, cl *kgo.Client, partitions map[string][]int32) {
			<-c.begun
			if c.AutoCommit {
				// The partitions' next owner resumes where this consumer stopped. If the commit
				// fails, the only consequence is that some records are read again.
				_ = cl.CommitMarkedOffsets(ctx)
			}
			if c.OnRevoked != nil {
				c.OnRevoked(partitions)
			}
		}),
	}
	if id := conf.Get("group.instance.id"); id != "" {
		opts = append(opts, kgo.InstanceID(id))
	}
	if c.AutoCommit {
		// Like the Java client, also commit positions past a transaction's end marker, and those of
		// partitions without new records.
		opts = append(opts, kgo.KeepControlRecords(), kgo.AdjustFetchOffsetsFn(c.markStart))
		opts = append(opts, kgo.AutoCommitMarks(), kgo.AutoCommitInterval(max(conf.Duration("auto.commit.interval.ms"), 100*time.Millisecond)))
	} else {
		opts = append(opts, kgo.DisableAutoCommit())
	}
	if strings.EqualFold(conf.Get("group.protocol"), "consumer") {
		balancer := kgo.StickyBalancer() // the assignor "uniform", Kafka's default
		if conf.Get("group.remote.assignor") == "range" {
			balancer = kgo.RangeBalancer()
		}
		return append(opts, kgo.ServerSideBalancer(), kgo.Balancers(balancer))
	}
	var balancers []kgo.GroupBalancer
	for _, s := range conf.List("partition.assignment.strategy") {
		switch s[strings.LastIndexByte(s, '.')+1:] {
		case "RangeAssignor":
			balancers = append(balancers, kgo.RangeBalancer())
		case "RoundRobinAssignor":
			balancers = append(balancers, kgo.RoundRobinBalancer())
		case "StickyAssignor":
			balancers = append(balancers, kgo.StickyBalancer())
		case "CooperativeStickyAssignor":
			balancers = append(balancers, kgo.CooperativeStickyBalancer())
		}
	}
	if len(balancers) == 0 {
		balancers = append(balancers, kgo.RangeBalancer())
	}
	return append(opts, kgo.Balancers(balancers...))
}

// markStart looks up the start offsets of partitions without a committed offset and marks them for
// the next commit. Otherwise a group that starts at the end of an idle partition would lose its
// position, and its next consumer would miss any records written before it starts.
func (c *Consumer) markStart(ctx context.Context, offsets map[string]map[int32]kgo.Offset) (map[string]map[int32]kgo.Offset, error) {
	<-c.begun
	reset := c.Config.Reset()
	req := kmsg.NewPtrListOffsetsRequest()
	req.ReplicaID = -1
	if c.Config.Get("isolation.level") == "read_committed" {
		req.IsolationLevel = 1
	}
	for topic, partitions := range offsets {
		t := kmsg.NewListOffsetsRequestTopic()
		t.Topic = topic
		for id, offset := range partitions {
			if at := offset.EpochOffset().Offset; offset == reset && (at == -1 || at == -2) {
				p := kmsg.NewListOffsetsRequestTopicPartition()
				p.Partition, p.Timestamp = id, at
				t.Partitions = append(t.Partitions, p)
			}
		}
		if len(t.Partitions) > 0 {
			req.Topics = append(req.Topics, t)
		}
	}
	if len(req.Topics) == 0 {
		return offsets, nil
	}
	resp, err := req.RequestWith(ctx, c.Client)
	if err != nil {
		return offsets, nil // franz-go will look up these offsets itself, with retries
	}
	start := map[string]map[int32]kgo.EpochOffset{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode != 0 || p.Offset < 0 {
				continue
			}
			if start[t.Topic] == nil {
				start[t.Topic] = map[int32]kgo.EpochOffset{}
			}
			start[t.Topic][p.Partition] = kgo.EpochOffset{Epoch: p.LeaderEpoch, Offset: p.Offset}
		}
	}
	c.Client.SetOffsets(start) // this also marks the offsets for the next commit
	return offsets, nil
}

// Control reports whether a record is a control record, which only marks the end of a transaction.
// If so, control marks it as read.
func (c *Consumer) Control(r *kgo.Record) bool {
	if !r.Attrs.IsControl() {
		return false
	}
	c.Done(r)
	return true
}

// ErrTimeout indicates that no record arrived in time.
var ErrTimeout = &JavaError{Class: "org.apache.kafka.common.errors.TimeoutException"}

// Receive returns the next record. It returns ErrTimeout if no record arrives within timeout (0
// means no limit), and context.Canceled if the process is asked to stop. Other errors are those
// that the Java client's poll throws.
func (c *Consumer) Receive(ctx context.Context, timeout time.Duration) (*kgo.Record, error) {
	for {
		if len(c.Ready) == 0 {
			if err := c.Poll(ctx, timeout); err != nil {
				return nil, err
			}
		}
		r := c.Ready[0]
		c.Ready = c.Ready[1:]
		if !c.Control(r) {
			return r, nil
		}
	}
}

// Poll waits until Ready contains records. If the consumer commits offsets, some of them may be
// control records.
func (c *Consumer) Poll(ctx context.Context, timeout time.Duration) error {
	c.begin()
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	for {
		if c.failed == nil {
			c.failed = c.hook.refusal()
		}
		if c.failed != nil {
			return c.failed
		}
		c.Client.AllowRebalance()
		fetches := c.Client.PollRecords(ctx, c.MaxRecords)
		c.budget.polled(c.Client)
		c.failed = noOffset(fetches)
		if c.failed != nil {
			return c.failed
		}
		for _, f := range fetches.Errors() {
			if c.failed == nil && ctx.Err() == nil {
				c.failed = pollError(f) // returned after the records of other partitions
			}
		}
		c.Ready = fetches.Records()
		if slices.ContainsFunc(c.Ready, func(r *kgo.Record) bool { return !r.Attrs.IsControl() }) {
			return nil
		}
		for _, r := range c.Ready {
			c.Done(r)
		}
		c.Ready = nil
		if err := ctx.Err(); err != nil {
			if errors.Is(err, context.DeadlineExceeded) {
				return ErrTimeout
			}
			return err
		}
	}
}

// noOffset returns the exception for partitions without a committed offset, if auto.offset.reset is
// none. franz-go's error has no type.
func noOffset(fetches kgo.Fetches) error {
	var keys []kafka.TopicPartition
	fetches.EachError(func(topic string, partition int32, err error) {
		if strings.Contains(err.Error(), "no prior committed offset") {
			keys = append(keys, kafka.TopicPartition{Topic: topic, Partition: partition})
		}
	})
	if len(keys) == 0 {
		return nil
	}
	return NoOffsetError(keys)
}

// NoOffsetError returns the exception for partitions in which a consumer has nowhere to start.
func NoOffsetError(keys []kafka.TopicPartition) error {
	var names []string
	for _, k := range JavaOrder(keys) {
		names = append(names, k.String())
	}
	return &JavaError{Class: "org.apache.kafka.clients.consumer.NoOffsetForPartitionException",
		Text: "Undefined offset with no reset policy for partitions: [" + strings.Join(names, ", ") + "]"}
}

// damaged matches the text of franz-go's errors for corrupt batches, since they have no type.
var damaged = regexp.MustCompile(`does not match (calculated crc|read length)|invalid record batch|unknown (batch|message) magic|invalid compressed message set`)

// pollError returns the exception that the Java client throws for a partition's error, or nil if
// the Java client keeps retrying.
func pollError(f kgo.FetchError) error {
	if record.ExceedsMemory(f.Err) {
		return &JavaError{Class: "org.apache.kafka.common.KafkaException", Text: fmt.Sprintf("Cannot read the next record from %s-%d: %v", f.Topic, f.Partition, f.Err)}
	}
	var k *fkerr.Error
	if !errors.As(f.Err, &k) {
		var loss *kgo.ErrDataLoss
		if errors.As(f.Err, &loss) {
			return nil // the position has been reset according to auto.offset.reset
		}
		if errors.Is(f.Err, kgo.ErrClientClosed) {
			return f.Err
		}
		if f.Partition >= 0 && damaged.MatchString(f.Err.Error()) {
			return &JavaError{Class: "org.apache.kafka.common.KafkaException", Text: fmt.Sprintf("Received exception when fetching the next record from %s-%d. If needed, please seek past the record to continue consumption. (%v)", f.Topic, f.Partition, f.Err)}
		}
		return nil
	}
	switch k.Code {
	case 2: // CORRUPT_MESSAGE
		return &JavaError{Class: "org.apache.kafka.common.KafkaException", Text: fmt.Sprintf("Encountered corrupt message when fetching from topic-partition %s-%d. If needed, please seek past the record to continue consumption.", f.Topic, f.Partition)}
	case 17: // INVALID_TOPIC_EXCEPTION
		return Exception("InvalidTopicException", "Invalid topics: ["+f.Topic+"]")
	case 29: // TOPIC_AUTHORIZATION_FAILED
		return Exception("TopicAuthorizationException", "Not authorized to access topics: ["+f.Topic+"]")
	case fkerr.UnknownMemberID.Code, fkerr.IllegalGeneration.Code, fkerr.FencedMemberEpoch.Code:
		return nil // the group has dropped this member, which joins again
	case 1: // OFFSET_OUT_OF_RANGE: only with auto.offset.reset=none
		return Exception("OffsetOutOfRangeException", fmt.Sprintf("Fetch position is out of range for partition %s-%d", f.Topic, f.Partition))
	}
	if k.Retriable {
		return nil
	}
	if err := FinalError(f.Err); err != nil {
		return err
	}
	return CodeError(k.Code, nil)
}

// Done marks a record as read, causing its offset to be committed.
func (c *Consumer) Done(r *kgo.Record) {
	if c.AutoCommit {
		c.Client.MarkCommitRecords(r)
	}
}

var errNoCoordinator = errors.New("the consumer was closed before it found a coordinator")

// Close commits the marked offsets and leaves the group.
func (c *Consumer) Close() { c.CloseWithin(10 * time.Second) }

// CloseWithin is like Close, but stops waiting for the group coordinator after limit.
func (c *Consumer) CloseWithin(limit time.Duration) {
	c.begin()
	if c.InGroup && !c.joining.Load() {
		c.abort(errNoCoordinator) // there is nothing to commit and no group to leave
	}
	ctx, cancel := context.WithTimeout(c.Client.Context(), limit)
	defer cancel()
	context.AfterFunc(ctx, func() { c.abort(ctx.Err()) })
	if c.AutoCommit {
		// If the commit fails, the next consumer reads these records again.
		_ = c.Client.CommitMarkedOffsets(ctx)
	}
	c.Client.AllowRebalance()
	// If leaving fails, the coordinator removes this member after the session timeout.
	_ = c.Client.LeaveGroupContext(ctx)
	c.Client.Close()
}
