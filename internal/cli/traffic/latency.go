package traffic

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/java"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// latencyTest implements kafka-e2e-latency: it sends one record at a time and measures the time
// until a consumer receives it.
type latencyTest struct {
	*tool.CommandLine
	bootstrap, topic, records, acks, size, config *tool.Option
	keySize, headerKeySize, headerSize, headers   *tool.Option
}

// RunLatency implements kafka-e2e-latency.
func RunLatency(e *tool.Env) int {
	t := &latencyTest{CommandLine: tool.NewCommandLine(e)}
	return tool.Run(t.run, func(err error) {
		var t tool.Terse
		e.Errorf("%s", err.Error())
		if !errors.As(err, &t) {
			tool.PrintTrace(e, err)
		}
	})
}

func (t *latencyTest) options() {
	t.bootstrap = t.Value("bootstrap-server", "bootstrap-server", "REQUIRED: The servers to connect to.")
	t.topic = t.Value("topic", "topic-name", "REQUIRED: The topic. The tool creates it if necessary.")
	t.records = t.Value("num-records", "count", "REQUIRED: How many records to send.")
	t.acks = t.Value("producer-acks", "producer-acks", "REQUIRED: The required acknowledgements: 1 or all.")
	t.size = t.Value("record-size", "bytes", "REQUIRED: The size of a record's value.")
	t.keySize = t.Optional("record-key-size", "bytes", "The size of a record's key.").Default("0")
	t.headerKeySize = t.Optional("record-header-key-size", "bytes", "The size of a header's key.").Default("0")
	t.headerSize = t.Optional("record-header-size", "bytes", "The size of a header's value; -1 for null.").Default("0")
	t.headers = t.Optional("num-headers", "count", "How many headers a record has.").Default("0")
	t.config = t.Optional("command-config", "config-file", "A file with properties of the producer, the consumer and the AdminClient.")
}

// legacyArgs converts the positional arguments of older Kafka releases to options.
func (t *latencyTest) legacyArgs() error {
	args := t.Env.Args
	names := []string{"--bootstrap-server", "--topic", "--num-records", "--producer-acks", "--record-size", "--command-config"}
	if len(args) == 0 || slices.ContainsFunc(args, func(a string) bool { return slices.Contains(names[:5], a) }) {
		return nil
	}
	if len(args) != 5 && len(args) != 6 {
		return tool.Tersef("Invalid number of arguments. Expected 5 or 6 positional arguments, but got %d. Usage: bootstrap-server topic num-records producer-acks record-size [optional] command-config", len(args))
	}
	t.Env.Warnf("WARNING: Positional argument usage is deprecated and will be removed in Apache Kafka 5.0. Please use named arguments instead: --bootstrap-server, --topic, --num-records, --producer-acks, --record-size, --command-config\n")
	t.Env.Args = nil
	for i, a := range args {
		t.Env.Args = append(t.Env.Args, names[i], a)
	}
	return nil
}

// latencySizes describes the records to send.
type latencySizes struct{ records, value, key, headers, headerKey, headerValue int }

func (t *latencyTest) check() (s latencySizes, err error) {
	if err := t.legacyArgs(); err != nil {
		return s, err
	}
	t.options()
	if err := t.ParseOrUsage(); err != nil {
		return s, err
	}
	if err := t.HelpOrVersion("This tool measures end-to-end latency in Kafka by sending messages and timing their reception."); err != nil {
		return s, err
	}
	if err := t.Require(t.bootstrap, t.topic, t.records, t.acks, t.size); err != nil {
		return s, err
	}
	if acks, err := t.Get(t.acks); err != nil {
		return s, err
	} else if acks != "1" && acks != "all" {
		return s, t.Usage("Invalid value for --producer-acks. Latency testing requires synchronous acknowledgement. Please use '1' or 'all'.")
	}
	for _, n := range []struct {
		to    *int
		o     *tool.Option
		least int
		text  string
	}{
		{&s.records, t.records, 1, "a positive integer."},
		{&s.value, t.size, 0, "a non-negative integer."},
		{&s.key, t.keySize, 0, "a non-negative integer."},
		{&s.headerKey, t.headerKeySize, 0, "a non-negative integer."},
		{&s.headerValue, t.headerSize, -1, "a non-negative integer or -1 for null header value."},
		{&s.headers, t.headers, 0, "a non-negative integer."},
	} {
		if *n.to, _, err = t.Int(n.o); err != nil {
			return s, err
		}
		if *n.to < n.least {
			return s, t.Usage(fmt.Sprintf("Value for --%s must be %s", n.o.Names[0], n.text))
		}
	}
	return s, nil
}

func (t *latencyTest) run() error {
	sizes, err := t.check()
	if err != nil {
		return err
	}
	props, err := t.AdminProps(t.config, "bootstrap.servers", t.bootstrap)
	if err != nil {
		return err
	}
	topic, err := t.Get(t.topic)
	if err != nil {
		return err
	}
	a, err := t.Env.NewAdmin(slices.Clone(props))
	if err != nil {
		return err
	}
	defer a.Close()
	ends, err := t.ends(a, topic)
	if err != nil {
		return err
	}
	with := func(more ...client.Property) []client.Property {
		out := slices.Clone(props)
		for _, p := range more {
			out = client.SetProperty(out, p.Key, p.Value)
		}
		return out
	}
	group := "test-group-" + strconv.FormatInt(time.Now().UnixMilli(), 10)
	k, err := client.NewConsumer(t.Env.Context, t.Env.Stderr, with(client.Property{Key: "group.id", Value: group}, client.Property{Key: "enable.auto.commit", Value: "false"},
		client.Property{Key: "auto.offset.reset", Value: "latest"}, client.Property{Key: "fetch.max.wait.ms", Value: "0"}), client.Subscription{Topics: []string{topic}, Assigned: ends})
	if err != nil {
		return err
	}
	defer k.Close()
	pr, err := client.NewProducer(t.Env.Stderr, with(client.Property{Key: "linger.ms", Value: "0"}, client.Property{Key: "max.block.ms", Value: strconv.Itoa(math.MaxInt64)}, client.Property{Key: "acks", Value: t.All(t.acks)[0]}))
	if err != nil {
		return err
	}
	defer pr.Close(t.Env.Context)
	t.Env.Stoppable()
	err = t.measure(pr, k, topic, sizes, ends)
	if t.Env.Context.Err() != nil {
		return t.Env.Stopped()
	}
	committed := map[kafka.TopicPartition]int64{}
	for partition, end := range ends {
		committed[kafka.TopicPartition{Topic: topic, Partition: partition}] = end
	}
	return errors.Join(err, a.AlterGroupOffsets(group, committed))
}

func createLatencyTopic(a *client.Admin, topic string, factor int16) error {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: topic, NumPartitions: 1, ReplicationFactor: factor}}
	r, err := a.Controller("createTopics", req)
	if err != nil {
		return err
	}
	for _, t := range r.(*kmsg.CreateTopicsResponse).Topics {
		if t.ErrorCode != 0 {
			return client.CodeError(t.ErrorCode, t.ErrorMessage)
		}
	}
	return nil
}

// ends returns the log end offsets of a topic's partitions, creating the topic if it doesn't exist.
func (t *latencyTest) ends(a *client.Admin, topic string) (map[int32]int64, error) {
	names, err := a.TopicNames()
	if err != nil {
		return nil, err
	}
	if !slices.Contains(names, topic) {
		t.Env.Printf("Topic \"%s\" does not exist. Will create topic with 1 partition(s) and replication factor = 1\n", topic)
		err := createLatencyTopic(a, topic, 1)
		if client.JavaCode(err) == kerr.PolicyViolation.Code {
			t.Env.Println("The cluster refuses that. Will use the cluster's default replication factor")
			err = createLatencyTopic(a, topic, -1)
		}
		if err != nil {
			t.Env.Failf("Creation of topic %s failed\n", topic)
			return nil, client.RuntimeError(client.ExecutionError(err))
		}
	}
	var keys []kafka.TopicPartition
	for len(keys) == 0 { // a broker may not know about a new topic yet
		partitions, err := a.DescribeTopic(topic)
		if err != nil && client.JavaCode(err) != 3 {
			return nil, err
		}
		for _, p := range partitions {
			keys = append(keys, kafka.TopicPartition{Topic: topic, Partition: p.Partition})
		}
		if len(keys) == 0 && client.Sleep(a.Context, 50*time.Millisecond) != nil {
			return nil, t.Env.Stopped()
		}
	}
	out := map[int32]int64{}
	for k, r := range a.ListOffsets(keys, -1) {
		if r.Err != nil {
			return nil, r.Err
		}
		out[k.Partition] = r.Offset
	}
	return out, nil
}

// measure sends the records and prints the latencies, updating ends.
func (t *latencyTest) measure(pr *client.Producer, k *client.Consumer, topic string, s latencySizes, ends map[int32]int64) error {
	const patience = time.Minute
	var total time.Duration
	var latencies []int64
	for i := range s.records {
		r := &kgo.Record{Topic: topic, Key: sameLetters(s.key), Value: sameLetters(s.value)}
		for range s.headers {
			h := kgo.RecordHeader{Key: string(sameLetters(s.headerKey))}
			if s.headerValue >= 0 {
				h.Value = sameLetters(s.headerValue)
			}
			r.Headers = append(r.Headers, h)
		}
		begin := time.Now()
		sent := make(chan error, 1)
		pr.Send(t.Env.Context, r, func(_ *kgo.Record, err error) { sent <- err })
		if err := <-sent; err != nil {
			return client.ExecutionError(err)
		}
		err := k.Poll(t.Env.Context, patience)
		took := time.Since(begin)
		if errors.Is(err, client.ErrTimeout) {
			return latencyError("poll() timed out before finding a result (timeout:[%dms])", patience.Milliseconds())
		}
		if err != nil {
			return err
		}
		got := k.Ready
		k.Ready = nil
		for _, g := range got {
			ends[g.Partition] = g.Offset + 1
		}
		if err := sameRecord(r, got); err != nil {
			return err
		}
		if i%1000 == 0 {
			t.Env.Printf("%d\t%s\n", i, java.FormatDouble(float64(took.Nanoseconds())/1e6))
			t.Env.Flush()
		}
		total += took
		latencies = append(latencies, took.Milliseconds())
	}
	t.Env.Printf("Avg latency: %.4f ms\n", float64(total.Nanoseconds())/float64(s.records)/1e6)
	slices.Sort(latencies)
	at := func(p float64) int64 { return latencies[int(float64(len(latencies))*p)] }
	t.Env.Printf("Percentiles: 50th = %d, 99th = %d, 99.9th = %d\n", at(0.5), at(0.99), at(0.999))
	return nil
}

// sameLetters returns n copies of a random capital letter.
func sameLetters(n int) []byte { return bytes.Repeat([]byte{'A' + byte(rand.IntN(26))}, n) }

func latencyError(format string, args ...any) error {
	return &client.JavaError{Class: "java.lang.RuntimeException", Text: fmt.Sprintf(format, args...)}
}

// sameRecord checks that the consumer received exactly the record that was sent.
func sameRecord(sent *kgo.Record, got []*kgo.Record) error {
	r := got[0]
	switch {
	case !bytes.Equal(r.Value, sent.Value):
		return latencyError("The message value read [%s] did not match the message value sent [%s]", r.Value, sent.Value)
	case !bytes.Equal(r.Key, sent.Key):
		return latencyError("The message key read [%s] did not match the message key sent [%s]", r.Key, sent.Key)
	case len(r.Headers) != len(sent.Headers):
		return latencyError("Header count mismatch between sent and received messages")
	}
	for i, h := range r.Headers {
		if want := sent.Headers[i]; h.Key != want.Key || !bytes.Equal(h.Value, want.Value) {
			return latencyError("The message header read [%s:%v] did not match the message header sent [%s:%v]", h.Key, h.Value, want.Key, want.Value)
		}
	}
	if len(got) != 1 {
		return latencyError("Only one result was expected during this test. We found [%d]", len(got))
	}
	return nil
}
