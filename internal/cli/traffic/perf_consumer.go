package traffic

import (
	"cmp"
	"errors"
	"math"
	"math/rand/v2"
	"strconv"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/duration"
)

const perfColumns = ", rebalance.time.ms, fetch.time.ms, fetch.MB.sec, fetch.nMsg.sec"

// consumerPerf implements kafka-consumer-perf-test.
type consumerPerf struct {
	*tool.CommandLine
	bootstrap, topic, include, group, fetchSize          *tool.Option
	commandProperty, fromLatest, socket                  *tool.Option
	consumerConfig, commandConfig, printMetrics, details *tool.Option
	timeout, messages, records, interval                 *tool.Option
	dateFormat, hideHeader                               *tool.Option
}

// RunConsumerPerf implements kafka-consumer-perf-test.
func RunConsumerPerf(e *tool.Env) int {
	t := &consumerPerf{CommandLine: tool.NewCommandLine(e)}
	return tool.Run(t.run, t.report)
}

func (t *consumerPerf) report(err error) {
	t.Env.Errorf("%s", err.Error())
	tool.PrintCauses(t.Env, err)
}

func (t *consumerPerf) options() {
	t.commonOptions()
	t.topic = t.Value("topic", "topic", "The topic to read.")
	t.include = t.Value("include", "Java regex (String)", "A regular expression for topics to read.")
	t.group = t.Value("group", "gid", "The consumer group's id. The default is perf-consumer- and a random number.")
	t.fetchSize = t.Value("fetch-size", "size", "The maximum number of bytes to fetch per partition.").Default("1048576")
	t.fromLatest = t.Flag("from-latest", "If there is no committed offset, start with the latest record instead of the earliest.")
}

// commonOptions adds the options that kafka-share-consumer-perf-test has too.
func (t *consumerPerf) commonOptions() {
	t.bootstrap = t.Value("bootstrap-server", "server to connect to", "REQUIRED: The servers to connect to.")
	t.commandProperty = t.Value("command-property", "prop1=val1", "A consumer property; takes precedence over --command-config.")
	t.socket = t.Value("socket-buffer-size", "size", "TCP receive buffer.").Default("2097152")
	t.consumerConfig = t.Value("consumer.config", "config file", "(DEPRECATED) use --command-config.")
	t.commandConfig = t.Value("command-config", "config file", "A file with consumer properties.")
	t.printMetrics = t.Flag("print-metrics", "Print the client's metrics.")
	t.details = t.Flag("show-detailed-stats", "Print statistics for each --reporting-interval.")
	t.timeout = t.Optional("timeout", "milliseconds", "The maximum time between two records in milliseconds.").Default("10000")
	t.messages = t.Value("messages", "count", "(DEPRECATED) use --num-records.")
	t.records = t.Value("num-records", "count", "REQUIRED: How many records to read.")
	t.interval = t.Value("reporting-interval", "interval_ms", "How often to report in milliseconds.").Default("5000")
	t.dateFormat = t.Value("date-format", "date format", "The format of times, as a pattern for java.text.SimpleDateFormat.").Default("yyyy-MM-dd HH:mm:ss:SSS")
	t.hideHeader = t.Flag("hide-header", "Omit the header line.")
}

func (t *consumerPerf) check() error {
	t.options()
	if err := t.ParseOrUsage(); err != nil {
		return err
	}
	if err := t.HelpOrVersion("This tool is used to verify the consumer performance."); err != nil {
		return err
	}
	if err := t.ExactlyOne(t.topic, t.include); err != nil {
		return err
	}
	if err := t.ExactlyOne(t.messages, t.records); err != nil {
		return err
	}
	t.deprecated(t.messages, t.records)
	if err := t.Require(t.bootstrap); err != nil {
		return err
	}
	if err := t.Exclude(t.commandConfig, t.consumerConfig); err != nil {
		return err
	}
	t.deprecated(t.consumerConfig, t.commandConfig)
	// Set after the help has been handled, which must be the same each time.
	t.group.Default("perf-consumer-" + strconv.Itoa(rand.IntN(100000)))
	return nil
}

// deprecated prints a warning if the option old is given.
func (t *consumerPerf) deprecated(old, instead *tool.Option) {
	if t.Has(old) {
		t.Env.Warnf("Warning: --%s is deprecated. Use --%s instead.\n", old.Names[0], instead.Names[0])
	}
}

// props returns the consumer's properties.
func (t *consumerPerf) props() ([]client.Property, error) {
	props, err := t.commonProps("max.partition.fetch.bytes", "perf-consumer-client")
	reset := "earliest"
	if t.Has(t.fromLatest) {
		reset = "latest"
	}
	return client.SetProperty(props, "auto.offset.reset", reset), err
}

// commonProps returns the properties from the options of both tools. fetchKey is the key that
// --fetch-size sets, and clientID the default of client.id.
func (t *consumerPerf) commonProps(fetchKey, clientID string) ([]client.Property, error) {
	var props []client.Property
	for _, o := range []*tool.Option{t.consumerConfig, t.commandConfig} {
		if t.Has(o) {
			path, err := t.Get(o)
			if err != nil {
				return nil, err
			}
			if props, err = t.Env.ReadProperties(path); err != nil {
				return nil, err
			}
		}
	}
	for _, p := range tool.ParseKeyValueArgs(t.All(t.commandProperty)) {
		props = client.SetProperty(props, p.Key, p.Value)
	}
	for _, m := range []struct {
		key string
		o   *tool.Option
	}{{"bootstrap.servers", t.bootstrap}, {"group.id", t.group}, {"receive.buffer.bytes", t.socket}, {fetchKey, t.fetchSize}} {
		v, err := t.Get(m.o)
		if err != nil {
			return nil, err
		}
		props = client.SetProperty(props, m.key, v)
	}
	props = client.SetProperty(props, "check.crcs", "false")
	if !client.HasProperty(props, "client.id") {
		props = append(props, client.Property{Key: "client.id", Value: clientID})
	}
	return props, nil
}

// perfLimits says when a consumer's test ends, and how it reports.
type perfLimits struct {
	records           int64
	timeout, interval time.Duration
	dates             string // a pattern for tool.FormatDate
}

func (t *consumerPerf) readLimits() (perfLimits, error) {
	number := t.records
	if t.Has(t.messages) {
		number = t.messages
	}
	records, _, badNumber := t.Long(number)
	timeoutMs, _, badTimeout := t.Long(t.timeout)
	intervalMs, _, badInterval := t.Long(t.interval)
	if badInterval == nil && intervalMs <= 0 {
		badInterval = client.IllegalArgument("Reporting interval must be greater than 0.")
	}
	dates, badDates := t.Get(t.dateFormat)
	return perfLimits{records, duration.Millis(timeoutMs), duration.Millis(intervalMs), dates},
		cmp.Or(badNumber, badTimeout, badInterval, badDates, tool.CheckDateFormat(dates))
}

// warnIfShort prints a warning if too few records were read.
func (t *consumerPerf) warnIfShort(limits perfLimits, read int64) {
	if read < limits.records {
		t.Env.Failf("WARNING: Exiting before consuming the expected number of records: timeout (%d ms) exceeded. You can use the --timeout option to increase the timeout.\n", limits.timeout.Milliseconds())
	}
}

// rebalances measures the time during which the consumer had no partitions.
type rebalances struct {
	mu       sync.Mutex
	since    time.Time     // guarded by mu, as all fields below
	total    time.Duration // since the start
	inWindow time.Duration // since the last report
}

func (r *rebalances) lost(now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.since = now
}

func (r *rebalances) joined(now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.total += now.Sub(r.since)
	r.inWindow += now.Sub(r.since)
}

// take returns for how long the consumer had no partitions since the last report and resets that
// time to zero.
func (r *rebalances) take() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	d := r.inWindow
	r.inWindow = 0
	return d
}

func (r *rebalances) sum() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.total
}

func (t *consumerPerf) run() error {
	if err := t.check(); err != nil {
		return err
	}
	details := t.Has(t.details)
	if !t.Has(t.hideHeader) {
		first := "start.time, end.time"
		if details {
			first = "time, threadId"
		}
		t.Env.Printf("%s, data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec%s\n", first, perfColumns)
	}
	props, err := t.props()
	if err != nil {
		return err
	}
	s := client.Subscription{}
	if t.Has(t.topic) {
		name, err := t.Get(t.topic)
		if err != nil {
			return err
		}
		s.Topics = []string{name}
	} else if s.Include, err = t.Get(t.include); err != nil {
		return err
	}
	metrics := newPerfMetrics()
	k, err := client.NewConsumer(t.Env.Context, t.Env.Stderr, props, s, metrics.options(t.Has(t.printMetrics))...)
	if err != nil {
		return err
	}
	defer k.Close()
	limits, err := t.readLimits()
	if err != nil {
		return err
	}
	pattern := limits.dates
	t.Env.Stoppable()
	reb := &rebalances{since: time.Now()}
	k.OnAssigned = func(map[string][]int32) { reb.joined(time.Now()) }
	k.OnRevoked = func(map[string][]int32) { reb.lost(time.Now()) }

	start := time.Now()
	var read, bytes, lastRead, lastBytes int64
	lastReport, lastConsumed := start, start
	for read < limits.records && time.Since(lastConsumed) <= limits.timeout {
		err := k.Poll(t.Env.Context, 100*time.Millisecond)
		if errors.Is(err, client.ErrTimeout) {
			continue
		}
		if err != nil {
			if t.Env.Context.Err() != nil {
				break
			}
			return err
		}
		now := time.Now()
		lastConsumed = now
		for _, r := range k.Ready {
			if k.Control(r) {
				continue
			}
			read++
			bytes += int64(len(r.Key) + len(r.Value))
			k.Done(r)
		}
		k.Ready = nil
		if since := now.Sub(lastReport); since >= limits.interval {
			if details {
				t.progress(pattern, now, bytes, lastBytes, read, lastRead, since, reb.take())
			}
			lastReport, lastRead, lastBytes = now, read, bytes
		}
	}
	t.warnIfShort(limits, read)
	end := time.Now()
	if !details {
		elapsed := float64(end.Sub(start).Milliseconds()) / 1000
		join := reb.sum().Milliseconds()
		fetch := end.Sub(start).Milliseconds() - join
		mb := float64(bytes) / (1 << 20)
		t.Env.Printf("%s, %s, %.4f, %s, %d, %s, %d, %d, %s, %s\n", tool.FormatDate(pattern, start), tool.FormatDate(pattern, end), mb, javaRate(mb, elapsed), read, javaRate(float64(read), elapsed),
			join, fetch, javaRate(mb, float64(fetch)/1000), javaRate(float64(read), float64(fetch)/1000))
	}
	if t.Has(t.printMetrics) {
		metrics.printConsumer(t.Env, k.Config.ClientID())
	}
	return nil
}

// progress prints one line for --show-detailed-stats.
func (t *consumerPerf) progress(pattern string, now time.Time, bytes, lastBytes, read, lastRead int64, since, join time.Duration) {
	elapsed := float64(since.Milliseconds())
	mb, mbNow := float64(bytes)/(1<<20), float64(bytes-lastBytes)/(1<<20)
	fetch := since.Milliseconds() - join.Milliseconds()
	fetchMB, fetchRecords := 0.0, 0.0
	if fetch > 0 {
		fetchMB, fetchRecords = 1000*mbNow/float64(fetch), 1000*float64(read-lastRead)/float64(fetch)
	}
	t.Env.Printf("%s, %d, %.4f, %.4f, %d, %.4f, %d, %d, %.4f, %.4f\n", tool.FormatDate(pattern, now), 0, mb, 1000*mbNow/elapsed, read, 1000*float64(read-lastRead)/elapsed,
		join.Milliseconds(), fetch, fetchMB, fetchRecords)
	t.Env.Flush()
}

// javaRate formats n/per like Java's %.4f, including NaN and infinity.
func javaRate(n, per float64) string {
	switch q := n / per; {
	case math.IsNaN(q):
		return "NaN"
	case math.IsInf(q, 1):
		return "Infinity"
	case math.IsInf(q, -1):
		return "-Infinity"
	default:
		return strconv.FormatFloat(q, 'f', 4, 64)
	}
}
