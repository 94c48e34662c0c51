package dev

import (
	"context"
	"crypto/rand"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/client"
)

const (
	// devLoadPause is the time between two records. It lets a viewer follow each one.
	devLoadPause = 200 * time.Millisecond
	mostWaiting  = 1000 // records without an answer
)

// devLoad is the producer and the consumer of the console's lab. The zero value is paused.
type devLoad struct {
	dialer labDialer

	mu    sync.Mutex // guards the fields below, and the tally
	tally *tally     // of the current run
	// producer is nil before the first run. It stays open during a pause, to finish its records.
	producer *kgo.Client
}

// loadCounts describes a run.
type loadCounts struct {
	Running      bool  `json:"running"`
	AcksAll      bool  `json:"acksAll"`
	Sent         int   `json:"sent"`
	Acknowledged int   `json:"acknowledged"`
	Read         int   `json:"read"`
	Lost         int   `json:"lost"`
	Doubled      int   `json:"doubled"`
	LongestWait  int64 `json:"longestWait"` // for an acknowledgement, in milliseconds
}

// tally counts the records of one run, which are numbered from 0.
type tally struct {
	loadCounts
	position int64         // the consumer's next offset
	prefix   string        // of the values of this run
	seen     map[int]bool  // the records that were read
	unread   map[int]int64 // the offsets of those that were acknowledged, but not read
}

func newTally(acksAll bool, from int64) *tally {
	return &tally{loadCounts{Running: true, AcksAll: acksAll}, from, "run " + rand.Text()[:4] + ", record ", map[int]bool{}, map[int]int64{}}
}

func (t *tally) acknowledge(number int, offset int64, waited time.Duration) {
	t.Acknowledged, t.LongestWait = t.Acknowledged+1, max(t.LongestWait, waited.Milliseconds())
	if !t.seen[number] {
		t.unread[number] = offset
	}
}

func (t *tally) read(value []byte) {
	text, ours := strings.CutPrefix(string(value), t.prefix)
	number, err := strconv.Atoi(text)
	switch {
	case !ours || err != nil:
	case t.seen[number]:
		t.Doubled++
	default:
		t.Read, t.seen[number] = t.Read+1, true
		delete(t.unread, number)
	}
}

// counts calls a record lost if the consumer has passed its offset.
func (t *tally) counts() loadCounts {
	c := t.loadCounts
	for _, offset := range t.unread {
		if offset < t.position {
			c.Lost++
		}
	}
	return c
}

func (l *devLoad) counts() loadCounts {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.tally == nil {
		return loadCounts{AcksAll: true}
	}
	return l.tally.counts()
}

func (l *devLoad) options(seeds []string) []kgo.Opt {
	return append(labClient(seeds, &l.dialer), kgo.DisableClientMetrics())
}

// start begins a new run at an offset. With acks=1, a producer can't be idempotent.
func (l *devLoad) start(seeds []string, acksAll bool, from int64) error {
	opts := append(l.options(seeds), kgo.DefaultProduceTopic(devLabTopic), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.UnknownTopicRetries(-1))
	if !acksAll {
		opts = append(opts, kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
	}
	producer, err := kgo.NewClient(opts...)
	if err != nil {
		return err
	}
	l.replace(producer, newTally(acksAll, from))
	return nil
}

func (l *devLoad) replace(producer *kgo.Client, t *tally) {
	l.mu.Lock()
	old := l.producer
	l.producer, l.tally = producer, t
	l.mu.Unlock()
	if old != nil {
		old.Close() // its callbacks take the lock
	}
}

func (l *devLoad) pause() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.tally != nil {
		l.tally.Running = false
	}
}

func (l *devLoad) close() { l.replace(nil, nil) }

// run writes and reads until ctx ends.
func (l *devLoad) run(ctx context.Context, seeds []string) {
	var reading sync.WaitGroup
	defer reading.Wait()
	// Each run has its own consumer, because the topic may be a new one.
	for current := (*tally)(nil); client.Sleep(ctx, devLoadPause) == nil; {
		if t := l.send(); t != current && t != nil {
			current = t
			reading.Go(func() { l.consume(ctx, seeds, t) })
		}
	}
}

// send writes the next record, and returns the current run or nil.
func (l *devLoad) send() *tally {
	l.mu.Lock()
	t, producer := l.tally, l.producer
	if t == nil || !t.Running || t.Sent-t.Acknowledged >= mostWaiting {
		l.mu.Unlock()
		return t
	}
	number, sent := t.Sent, time.Now()
	t.Sent++
	l.mu.Unlock()
	producer.Produce(context.Background(), &kgo.Record{Value: fmt.Append(nil, t.prefix, number)}, func(r *kgo.Record, err error) {
		l.mu.Lock()
		defer l.mu.Unlock()
		if err == nil {
			t.acknowledge(number, r.Offset, time.Since(sent))
		}
	})
	return t
}

func (l *devLoad) consume(ctx context.Context, seeds []string, t *tally) {
	l.mu.Lock()
	from := kgo.NewOffset().At(t.position)
	l.mu.Unlock()
	consumer, err := kgo.NewClient(append(l.options(seeds), kgo.FetchMaxWait(time.Second), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{devLabTopic: {0: from}}))...)
	if err != nil {
		return // start has succeeded with the same options
	}
	defer consumer.Close()
	for wanted := true; wanted; {
		poll, cancel := context.WithTimeout(ctx, time.Second)
		records := consumer.PollFetches(poll).Records()
		cancel()
		l.mu.Lock()
		wanted = l.tally == t && ctx.Err() == nil
		if wanted { // otherwise the next consumer reads them
			for _, r := range records {
				t.read(r.Value)
				t.position = r.Offset + 1
			}
		}
		l.mu.Unlock()
	}
}
