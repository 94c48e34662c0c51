package traffic

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
)

// shareConsumerPerf implements kafka-share-consumer-perf-test. It runs each member of the share
// group in a goroutine of its own.
type shareConsumerPerf struct {
	consumerPerf
	threads, memberStats *tool.Option

	limits perfLimits
	read   atomic.Int64 // records, by all members
}

// perfMember is one member of the share group.
type perfMember struct {
	*client.ShareConsumer
	number         int // from 1
	metrics        *perfMetrics
	records, bytes int64
	err            error
}

// RunShareConsumerPerf implements kafka-share-consumer-perf-test.
func RunShareConsumerPerf(e *tool.Env) int {
	t := &shareConsumerPerf{consumerPerf: consumerPerf{CommandLine: tool.NewCommandLine(e)}}
	return tool.Run(t.run, t.report)
}

func (t *shareConsumerPerf) check() error {
	t.commonOptions()
	t.topic = t.Value("topic", "topic", "REQUIRED: The topic to read.")
	t.group = t.Value("group", "gid", "The share group's id.").Default("perf-share-consumer")
	t.fetchSize = t.Value("fetch-size", "size", "The maximum number of bytes to fetch in one request.").Default("1048576")
	t.threads = t.Value("threads", "count", "How many members share the load.").Default("1")
	t.memberStats = t.Flag("show-consumer-stats", "Also print the statistics of each member.")
	if err := t.ParseOrUsage(); err != nil {
		return err
	}
	if err := t.HelpOrVersion("This tool is used to verify the share consumer performance."); err != nil {
		return err
	}
	if err := t.Require(t.topic, t.bootstrap); err != nil {
		return err
	}
	if err := t.ExactlyOne(t.messages, t.records); err != nil {
		return err
	}
	if err := t.Exclude(t.consumerConfig, t.commandConfig); err != nil {
		return err
	}
	t.deprecated(t.messages, t.records)
	t.deprecated(t.consumerConfig, t.commandConfig)
	return nil
}

func (t *shareConsumerPerf) run() (err error) {
	if err := t.check(); err != nil {
		return err
	}
	if !t.Has(t.hideHeader) {
		t.Env.Println("start.time, end.time, data.consumed.in.MB, MB.sec, nMsg.sec, data.consumed.in.nMsg, fetch.time.ms")
	}
	if t.limits, err = t.readLimits(); err != nil {
		return err
	}
	t.Env.Stoppable()
	members, err := t.join()
	defer func() {
		var wg sync.WaitGroup
		for _, m := range members {
			wg.Go(m.Close)
		}
		wg.Wait()
	}()
	if err != nil {
		return err
	}
	start := time.Now()
	ctx, cancel := context.WithCancel(t.Env.Context)
	defer cancel()
	var wg sync.WaitGroup
	for _, m := range members {
		wg.Go(func() {
			m.err = t.consume(ctx, m)
			if m.err != nil || t.read.Load() >= t.limits.records {
				cancel()
			}
		})
	}
	wg.Wait()
	return t.summarize(members, start, time.Now())
}

// join creates the members. After an error, it returns those that must be closed.
func (t *shareConsumerPerf) join() (members []*perfMember, err error) {
	threads, _, badThreads := t.Int(t.threads)
	topic, badTopic := t.Get(t.topic)
	props, badProps := t.commonProps("fetch.max.bytes", "perf-share-consumer-client")
	if err := cmp.Or(badThreads, badTopic, badProps); err != nil {
		return nil, err
	}
	if threads < 1 {
		return nil, client.IllegalArgument("--threads must be at least 1.")
	}
	var id string
	for _, p := range props {
		if p.Key == "client.id" {
			id = p.Value
		}
	}
	allowance := client.NewAllowance(max(t.limits.records, 0))
	for i := range threads {
		m := &perfMember{number: i + 1, metrics: newPerfMetrics()}
		if threads > 1 {
			props = client.SetProperty(props, "client.id", fmt.Sprintf("%s-%d", id, m.number))
		}
		if m.ShareConsumer, err = client.NewShareConsumer(t.Env.Context, t.Env.Stderr, props, topic, allowance, m.metrics.options(t.Has(t.printMetrics))...); err != nil {
			return members, err
		}
		members = append(members, m)
	}
	return members, nil
}

// consume reads until all members together have enough records, or this one has waited too long.
// Unlike in Kafka's tool, the timeout doesn't also limit the whole run.
func (t *shareConsumerPerf) consume(ctx context.Context, m *perfMember) error {
	var lastRecords, lastBytes int64
	lastReport := time.Now()
	for t.read.Load() < t.limits.records {
		records, err := m.Poll(ctx, max(t.limits.timeout, time.Millisecond))
		switch {
		case err == nil:
		case errors.Is(err, client.ErrTimeout), ctx.Err() != nil:
			return nil
		default:
			return err
		}
		bytes := 0
		for _, r := range records {
			bytes += len(r.Key) + len(r.Value)
			m.Ack(r, kgo.AckAccept)
		}
		m.metrics.addBatch(records[0].Topic, len(records), bytes, bytes)
		m.records, m.bytes = m.records+int64(len(records)), m.bytes+int64(bytes)
		t.read.Add(int64(len(records)))
		if now := time.Now(); now.Sub(lastReport) >= t.limits.interval {
			if t.Has(t.details) {
				t.Env.Printf("%s for share consumer %d\n", t.row(lastReport, now, m.records, m.bytes, lastRecords, lastBytes), m.number)
				t.Env.Flush()
			}
			lastReport, lastRecords, lastBytes = now, m.records, m.bytes
		}
	}
	return nil
}

func (t *shareConsumerPerf) summarize(members []*perfMember, start, end time.Time) error {
	var bytes int64
	for _, m := range members {
		if m.err != nil {
			return client.ExecutionError(m.err)
		}
		bytes += m.bytes
	}
	if t.Has(t.memberStats) {
		for _, m := range members {
			t.Env.Printf("Share consumer %d having client id %s consumption metrics- %s\n", m.number, m.Config.ClientID(), t.row(start, end, m.records, m.bytes, 0, 0))
		}
	}
	t.warnIfShort(t.limits, t.read.Load())
	t.Env.Println(t.row(start, end, t.read.Load(), bytes, 0, 0))
	if t.Has(t.printMetrics) {
		for _, m := range members {
			m.metrics.printShareConsumer(t.Env, m.Config.ClientID())
		}
	}
	return nil
}

// row formats the totals at the end of a period, and the rates since the totals at its start.
func (t *shareConsumerPerf) row(start, end time.Time, records, bytes, recordsBefore, bytesBefore int64) string {
	ms := end.Sub(start).Milliseconds()
	seconds := float64(ms) / 1000
	return fmt.Sprintf("%s, %s, %.4f, %s, %s, %d, %d", tool.FormatDate(t.limits.dates, start), tool.FormatDate(t.limits.dates, end), float64(bytes)/(1<<20),
		javaRate(float64(bytes-bytesBefore)/(1<<20), seconds), javaRate(float64(records-recordsBefore), seconds), records, ms)
}
