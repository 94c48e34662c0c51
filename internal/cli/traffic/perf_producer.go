package traffic

import (
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sort"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/duration"
)

// RunProducerPerf implements kafka-producer-perf-test.
func RunProducerPerf(e *tool.Env) int {
	p := producerPerfArgs()
	if len(e.Args) == 0 {
		p.PrintHelp(e.Stdout)
		return 0
	}
	n, err := p.Parse(e, e.Args)
	if err == nil {
		var t *producerPerf
		if t, err = newProducerPerf(e, p, n); err == nil {
			if err = t.run(); err == nil {
				return 0
			}
		}
	}
	var a *tool.ArgError
	switch {
	case errors.Is(err, tool.ErrHelp):
		return 1 // like Kafka's tool, which treats help as an error
	case errors.As(err, &a), errors.As(err, new(tool.Exit)):
		return tool.HandleError(e.Stderr, err)
	}
	e.Errorf("Exception in thread \"main\" %s", client.JavaLine(err))
	tool.PrintCauses(e, err)
	return 1
}

func producerPerfArgs() *tool.ArgParser {
	p := &tool.ArgParser{Prog: "kafka-producer-perf-test", Description: "Measures the performance of a producer. A transactional id (as an option, as a property or in a file) or --transaction-duration-ms enables transactions."}
	p.Is(tool.ServersInFile)
	p.Add(tool.Arg{Names: []string{"--bootstrap-server"}, Meta: "BOOTSTRAP-SERVER", Help: "The servers to connect to; takes precedence over bootstrap.servers in properties."})
	p.Add(tool.Arg{Names: []string{"--topic"}, Meta: "TOPIC", Required: true, Help: "The topic to produce to."})
	p.Add(tool.Arg{Names: []string{"--num-records"}, Meta: "NUM-RECORDS", Type: "Long", Required: true, Help: "The number of records to send."})
	p.Add(tool.Arg{Names: []string{"--payload-delimiter"}, Meta: "PAYLOAD-DELIMITER", Default: `\n`, Help: "The delimiter between the payloads in --payload-file."})
	p.Add(tool.Arg{Names: []string{"--throughput"}, Meta: "THROUGHPUT", Type: "Double", Required: true, Help: "The approximate maximum number of records per second; -1 means no limit."})
	p.Add(tool.Arg{Names: []string{"--producer-props"}, Meta: "PROP-NAME=PROP-VALUE", Many: true, Help: "(DEPRECATED) use --command-property."})
	p.Add(tool.Arg{Names: []string{"--command-property"}, Meta: "PROP-NAME=PROP-VALUE", Many: true, Help: "Producer properties; they take precedence over --command-config."})
	p.Add(tool.Arg{Names: []string{"--producer.config"}, Meta: "CONFIG-FILE", Help: "(DEPRECATED) use --command-config."})
	p.Add(tool.Arg{Names: []string{"--command-config"}, Meta: "CONFIG-FILE", Help: "A file with producer properties."})
	p.Add(tool.Arg{Names: []string{"--print-metrics"}, Help: "Print the client's metrics at the end."})
	p.Add(tool.Arg{Names: []string{"--transactional-id"}, Meta: "TRANSACTIONAL-ID", Help: "The transactional id."})
	p.Add(tool.Arg{Names: []string{"--transaction-duration-ms"}, Meta: "TRANSACTION-DURATION", Type: "Long", Help: "The maximum duration of a transaction; the default is 3000."})
	p.Add(tool.Arg{Names: []string{"--warmup-records"}, Meta: "WARMUP-RECORDS", Type: "Long", Help: "The number of initial records to exclude from the steady-state statistics, which are printed on a separate line."})
	p.Add(tool.Arg{Names: []string{"--reporting-interval"}, Meta: "INTERVAL-MS", Type: "Long", Default: "5000", Help: "How often to report in milliseconds."})
	p.Add(tool.Arg{Names: []string{"--record-key-range"}, Meta: "KEY-RANGE", Type: "Integer", Help: "Keys are numbers from 0 to this number, exclusive."})
	p.Add(tool.Arg{Names: []string{"--key-distribution"}, Meta: "KEY-DISTRIBUTION", Choices: []string{"none", "range", "random"}, Default: "none", Help: "No keys, sequential keys or random keys."})
	p.Add(tool.Arg{Names: []string{"--random-seed"}, Meta: "RANDOM-SEED", Type: "Long", Default: "0", Help: "Seed of random keys and payloads."})
	p.Group(true,
		tool.Arg{Names: []string{"--record-size"}, Meta: "RECORD-SIZE", Type: "Integer", Help: "The size of a record in bytes."},
		tool.Arg{Names: []string{"--payload-file"}, Meta: "PAYLOAD-FILE", Help: "A UTF-8 text file with payloads. Each record gets a random one."},
		tool.Arg{Names: []string{"--payload-monotonic"}, Help: "Each record's payload is its number."})
	return p
}

// producerPerf is one run of the test.
type producerPerf struct {
	e            *tool.Env
	topic        string
	props        []client.Property
	records      int64
	warmup       int64
	size         int
	payloadFile  string
	delimiter    string
	monotonic    bool
	throughput   float64
	interval     time.Duration
	metrics      bool
	transactions bool
	duration     time.Duration
	keyRange     int64
	keys         string
	seed         uint64

	rand   *rand.Rand
	pool   sync.Pool
	failed atomic.Bool // whether a record of the current transaction failed
}

// newProducerPerf validates the options in the same order as Kafka and collects the properties.
func newProducerPerf(e *tool.Env, p *tool.ArgParser, n *tool.Namespace) (*producerPerf, error) {
	fail := func(text string) error { return &tool.ArgError{Parser: p, Text: text} }
	t := &producerPerf{
		e: e, topic: n.Get("topic"), records: n.Int64("num-records"), warmup: n.Int64("warmup-records"), size: int(n.Int64("record-size")),
		payloadFile: n.Get("payload-file"), delimiter: n.Get("payload-delimiter"), monotonic: n.Has("payload-monotonic"),
		interval: duration.Millis(n.Int64("reporting-interval")), metrics: n.Has("print-metrics"),
		keyRange: n.Int64("record-key-range"), keys: n.Get("key-distribution"), seed: uint64(n.Int64("random-seed")),
	}
	var err error
	if t.throughput, err = strconv.ParseFloat(n.Get("throughput"), 64); err != nil {
		return nil, err
	}
	switch {
	case t.records <= 0:
		return nil, fail("--num-records should be greater than zero.")
	case t.warmup >= t.records:
		return nil, fail("The value for --warmup-records must be strictly fewer than the number of records in the test, --num-records.")
	case n.Has("record-size") && t.size <= 0:
		return nil, fail("--record-size should be greater than zero.")
	case !n.Has("bootstrap-server") && !n.Has("command-property") && !n.Has("producer-props") && !n.Has("producer.config") && !n.Has("command-config"):
		return nil, fail("At least one of --bootstrap-server, --command-property, --producer-props, --producer.config or --command-config must be specified.")
	case n.Has("command-property") && n.Has("producer-props"):
		return nil, fail("--command-property and --producer-props cannot be specified together.")
	case n.Has("command-config") && n.Has("producer.config"):
		return nil, fail("--command-config and --producer.config cannot be specified together.")
	case n.Has("transaction-duration-ms") && n.Int64("transaction-duration-ms") <= 0:
		return nil, fail("--transaction-duration-ms should be greater than zero.")
	case t.interval <= 0:
		return nil, fail("--reporting-interval should be greater than zero.")
	case n.Has("record-key-range") && t.keyRange <= 0:
		return nil, fail("--record-key-range should be greater than zero.")
	case !n.Has("record-key-range") && t.keys != "none":
		return nil, fail("--record-key-range is required when --key-distribution is 'range' or 'random'.")
	case n.Has("record-key-range") && t.keys == "none":
		return nil, fail("--key-distribution must be 'range' or 'random' when --record-key-range is specified.")
	}
	if t.delimiter == `\n` {
		t.delimiter = "\n"
	}
	for _, old := range [][2]string{{"producer-props", "command-property"}, {"producer.config", "command-config"}} {
		if n.Has(old[0]) {
			e.Warnf("Option --%s has been deprecated and will be removed in a future version. Use --%s instead.\n", old[0], old[1])
		}
	}
	for _, o := range []string{"producer.config", "command-config"} {
		if path := n.Get(o); path != "" {
			if t.props, err = e.ReadProperties(path); err != nil {
				return nil, err
			}
		}
	}
	for _, s := range append(n.All("producer-props"), n.All("command-property")...) {
		k, v, ok := strings.Cut(s, "=")
		if !ok || (strings.Contains(v, "=") && !strings.HasPrefix(k, "sasl.") && !strings.HasPrefix(k, "ssl.")) {
			return nil, client.IllegalArgument("Invalid property: " + s)
		}
		t.props = client.SetProperty(t.props, k, v)
	}
	if s := n.Get("bootstrap-server"); s != "" {
		t.props = client.SetProperty(t.props, "bootstrap.servers", s)
	}
	if !client.HasProperty(t.props, "client.id") {
		t.props = append(t.props, client.Property{Key: "client.id", Value: "perf-producer-client"})
	}
	if s := n.Get("transactional-id"); s != "" {
		t.props = client.SetProperty(t.props, "transactional.id", s)
	}
	t.duration = duration.Millis(n.Int64("transaction-duration-ms"))
	t.transactions = client.HasProperty(t.props, "transactional.id") || t.duration > 0
	if t.transactions {
		if !client.HasProperty(t.props, "transactional.id") {
			t.props = append(t.props, client.Property{Key: "transactional.id", Value: "performance-producer-" + client.RandomUUID().String()})
		}
		if t.duration == 0 {
			t.duration = 3 * time.Second
		}
	}
	return t, nil
}

// payloads returns the payloads in --payload-file.
func (t *producerPerf) payloads() ([][]byte, error) {
	if t.payloadFile == "" {
		return nil, nil
	}
	path, err := filepath.Abs(t.payloadFile)
	if err != nil {
		return nil, err
	}
	t.e.Printf("Reading payloads from: %s\n", path)
	b, err := os.ReadFile(path)
	if err != nil || len(b) == 0 {
		return nil, client.IllegalArgument("File does not exist or empty file provided.")
	}
	list := strings.Split(string(b), t.delimiter)
	for len(list) > 0 && list[len(list)-1] == "" {
		list = list[:len(list)-1]
	}
	t.e.Printf("Number of records read: %d\n", len(list))
	var out [][]byte
	for _, s := range list {
		out = append(out, []byte(s))
	}
	if len(out) == 0 {
		return nil, client.IllegalArgument("File does not exist or empty file provided.")
	}
	return out, nil
}

// perfRecord is a record in flight, with its statistics.
type perfRecord struct {
	kgo.Record
	start  time.Time
	steady bool
	key    [4]byte
}

func (t *producerPerf) run() error {
	list, err := t.payloads()
	if err != nil {
		return err
	}
	largest := max(t.size, 20)
	for _, p := range list {
		largest = max(largest, len(p))
	}
	batch := 16384
	for _, p := range t.props {
		if p.Key == "batch.size" {
			if n, err := strconv.Atoi(p.Value); err == nil {
				batch = n
			}
		}
	}
	metrics := newPerfMetrics()
	pr, err := newPerfClient(t.e, t.props, max(batch, largest+128), metrics.options(t.metrics)...)
	if err != nil {
		return err
	}
	defer pr.client.Close()
	t.e.Stoppable()
	finishing, release := outlive(t.e.Context, finishTimeout)
	defer release()
	// Once it stops waiting after a signal, the tool still prints its summary.
	failed := func(err error) bool { return err != nil && finishing.Err() == nil }
	t.rand = rand.New(rand.NewPCG(t.seed, t.seed))
	if t.warmup > 0 {
		t.e.Printf("Warmup first %d records. Steady state results will print after the complete test summary.\n", t.warmup)
	}
	if t.transactions {
		if _, _, err := pr.client.ProducerID(t.e.Context); err != nil { // Kafka's initTransactions
			return pr.javaError(&kgo.Record{}, err)
		}
	}
	all := newPerfStats(t.records, t.interval, t.e, false)
	var steady *perfStats
	if t.warmup > 0 {
		steady = newPerfStats(t.records-t.warmup, t.interval, t.e, true)
		all.silentAfter = t.warmup
	}
	start := time.Now()
	inTransaction, transactionStart := false, time.Time{}
	for i := int64(0); i < t.records && t.e.Context.Err() == nil; i++ {
		if t.transactions && !inTransaction {
			if err := pr.client.BeginTransaction(); err != nil {
				return pr.javaError(&kgo.Record{}, err)
			}
			inTransaction, transactionStart = true, time.Now()
		}
		if steady != nil && i == t.warmup {
			steady.begin()
		}
		r := t.record(i, list)
		r.start, r.steady = time.Now(), steady != nil && i >= t.warmup
		r.Timestamp = r.start
		pr.send(&r.Record, func(_ *kgo.Record, err error) {
			if err != nil {
				metrics.failed()
				t.failed.Store(true)
				t.e.FailLine("%s", client.JavaLine(err))
			} else {
				now := time.Now()
				all.record(now, now.Sub(r.start), len(r.Key)+len(r.Value))
				if r.steady {
					steady.record(now, now.Sub(r.start), len(r.Key)+len(r.Value))
				}
			}
			t.pool.Put(r)
		})
		if inTransaction && time.Since(transactionStart) >= t.duration {
			if err := t.commit(finishing, pr); failed(err) {
				return err
			}
			inTransaction = false
		}
		t.throttle(start, i+1)
	}
	if inTransaction {
		if err := t.commit(finishing, pr); failed(err) {
			return err
		}
	}
	if err := pr.client.Flush(finishing); failed(err) {
		return pr.javaError(&kgo.Record{}, err)
	}
	all.total()
	if steady != nil {
		steady.total()
	}
	if t.metrics {
		metrics.awaitRecords(int64(all.count))
		metrics.printProducer(t.e, pr.conf.ClientID(), t.topic)
	}
	return nil
}

// finishTimeout is how long the last records and their commit may take after a signal. The value is
// a guess.
const finishTimeout = 5 * time.Second

// outlive returns a context that ends a while after its parent.
func outlive(parent context.Context, by time.Duration) (_ context.Context, release func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(parent))
	stop := context.AfterFunc(parent, func() { time.AfterFunc(by, cancel) })
	return ctx, func() { stop(); cancel() }
}

// commit commits the transaction. If one of its records failed, commit aborts the transaction,
// which is an error unless a signal caused the failure.
func (t *producerPerf) commit(ctx context.Context, pr *perfClient) error {
	if err := pr.client.Flush(ctx); err != nil {
		return pr.javaError(&kgo.Record{}, err)
	}
	if t.failed.Load() {
		if err := pr.client.EndTransaction(ctx, kgo.TryAbort); err != nil {
			return pr.javaError(&kgo.Record{}, err)
		}
		if t.e.Context.Err() != nil {
			return nil
		}
		return &client.JavaError{Class: "org.apache.kafka.common.KafkaException", Text: "Cannot execute transactional method because we are in an error state"}
	}
	if err := pr.client.EndTransaction(ctx, kgo.TryCommit); err != nil {
		return pr.javaError(&kgo.Record{}, err)
	}
	return nil
}

// record builds record number i, reusing the memory of completed records.
func (t *producerPerf) record(i int64, list [][]byte) *perfRecord {
	r, ok := t.pool.Get().(*perfRecord)
	if !ok {
		r = &perfRecord{}
	}
	value := r.Value
	r.Record = kgo.Record{Topic: t.topic}
	switch {
	case list != nil:
		r.Value = list[t.rand.IntN(len(list))]
	case t.monotonic:
		r.Value = strconv.AppendInt(value[:0], i, 10)
	default:
		if cap(value) < t.size {
			value = make([]byte, t.size)
		}
		r.Value = value[:t.size]
		fillLetters(t.rand, r.Value)
	}
	switch t.keys {
	case "range":
		binary.BigEndian.PutUint32(r.key[:], uint32(i%t.keyRange))
		r.Key = r.key[:]
	case "random":
		binary.BigEndian.PutUint32(r.key[:], uint32(t.rand.Int64N(t.keyRange)))
		r.Key = r.key[:]
	}
	return r
}

// fillLetters fills b with random capital letters, eight per random number.
func fillLetters(r *rand.Rand, b []byte) {
	for len(b) > 0 {
		x := r.Uint64()
		for j := 0; j < 8 && j < len(b); j++ {
			b[j] = 'A' + byte(x&0xff*26>>8)
			x >>= 8
		}
		b = b[min(8, len(b)):]
	}
}

// throttle sleeps until n records are due according to the requested throughput.
func (t *producerPerf) throttle(start time.Time, n int64) {
	if t.throughput < 0 {
		return
	}
	var ahead time.Duration
	if t.throughput == 0 { // Kafka then stops sending
		ahead = 1 << 62
	} else {
		ahead = time.Until(start.Add(time.Duration(float64(n) / t.throughput * float64(time.Second))))
	}
	if ahead < 2*time.Millisecond {
		return
	}
	_ = client.Sleep(t.e.Context, ahead)
}

// perfStats collects latencies. If there are many records, it samples every n-th latency so that
// about half a million remain.
type perfStats struct {
	e        *tool.Env
	steady   bool
	interval time.Duration
	sampling int64
	// Reports stop after silentAfter records, when the steady-state reports take over. 0 means
	// never.
	silentAfter int64

	mu           sync.Mutex
	start        time.Time // guarded by mu, as all fields below
	windowStart  time.Time
	latencies    []int64
	iteration    int64
	count, bytes int64
	maxLatency   int64
	totalLatency int64

	windowCount, windowBytes, windowMax, windowTotal int64
	announced                                        bool
}

func newPerfStats(records int64, interval time.Duration, e *tool.Env, steady bool) *perfStats {
	keep := min(records, 500000)
	s := &perfStats{e: e, steady: steady, interval: interval, sampling: max(records/keep, 1), latencies: make([]int64, 0, keep+1)}
	s.begin()
	return s
}

func (s *perfStats) begin() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.start = time.Now()
	s.windowStart = s.start
}

func (s *perfStats) record(now time.Time, latency time.Duration, bytes int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	ms := latency.Milliseconds()
	s.count++
	s.bytes += int64(bytes)
	s.totalLatency += ms
	s.maxLatency = max(s.maxLatency, ms)
	s.windowCount++
	s.windowBytes += int64(bytes)
	s.windowTotal += ms
	s.windowMax = max(s.windowMax, ms)
	if s.iteration%s.sampling == 0 {
		s.latencies = append(s.latencies, ms)
	}
	s.iteration++
	if elapsed := now.Sub(s.windowStart); elapsed >= s.interval {
		if s.silentAfter == 0 || s.count <= s.silentAfter {
			if s.steady && !s.announced {
				s.e.Println("In steady state.")
				s.announced = true
			}
			sec := elapsed.Seconds()
			s.e.Printf("%d records sent, %.1f records/sec (%.2f MB/sec), %.1f ms avg latency, %.1f ms max latency.\n", s.windowCount,
				float64(s.windowCount)/sec, float64(s.windowBytes)/sec/(1<<20), float64(s.windowTotal)/float64(s.windowCount), float64(s.windowMax))
			s.e.Flush()
		}
		s.windowStart = now
		s.windowCount, s.windowBytes, s.windowMax, s.windowTotal = 0, 0, 0, 0
	}
}

func (s *perfStats) total() {
	s.mu.Lock()
	defer s.mu.Unlock()
	sec := time.Since(s.start).Seconds()
	sort.Slice(s.latencies, func(i, j int) bool { return s.latencies[i] < s.latencies[j] })
	at := func(p float64) int64 {
		if len(s.latencies) == 0 {
			return 0
		}
		return s.latencies[min(int(p*float64(len(s.latencies))), len(s.latencies)-1)]
	}
	state := ""
	if s.steady {
		state = " steady state"
	}
	average := 0.0
	if s.count > 0 {
		average = float64(s.totalLatency) / float64(s.count)
	}
	s.e.Printf("%d%s records sent, %f records/sec (%.2f MB/sec), %.2f ms avg latency, %.2f ms max latency, %d ms 50th, %d ms 95th, %d ms 99th, %d ms 99.9th.\n",
		s.count, state, float64(s.count)/sec, float64(s.bytes)/sec/(1<<20), average, float64(s.maxLatency), at(0.5), at(0.95), at(0.99), at(0.999))
}
