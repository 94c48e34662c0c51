//go:build system

package kubernetes

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// load writes numbers to a topic with acks=all, and reads them as a group, until it is verified.
type load struct {
	*bed
	topic   string
	options []kgo.Opt
	stop    context.CancelFunc
	done    chan error

	written int           // the numbers below this were acknowledged
	longest time.Duration // the slowest acknowledgement
}

const perWrite = 50

func (b *bed) client(options ...kgo.Opt) *kgo.Client {
	b.Helper()
	c, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(b.bootstrap()), kgo.MetadataMinAge(250 * time.Millisecond)}, options...)...)
	b.must(err)
	b.Cleanup(c.Close)
	return c
}

func (b *bed) startLoad(topic string, options ...kgo.Opt) *load {
	b.tool("topics --create --partitions 6 --topic " + topic)
	return b.loadTopic(topic, options...)
}

// loadTopic is like startLoad, for a topic that exists.
func (b *bed) loadTopic(topic string, options ...kgo.Opt) *load {
	ctx, stop := context.WithCancel(b.Context())
	l := &load{bed: b, topic: topic, options: options, stop: stop, done: make(chan error, 2)}
	producer := b.client(append(options, kgo.DefaultProduceTopic(topic))...)
	member := b.client(append(options, kgo.ConsumeTopics(topic), kgo.ConsumerGroup(topic))...)
	go func() {
		for ctx.Err() == nil {
			member.PollFetches(ctx)
		}
		member.Close()
		l.done <- nil
	}()
	go func() { l.done <- l.write(ctx, producer) }()
	return l
}

func (l *load) write(ctx context.Context, producer *kgo.Client) error {
	for tick := time.Tick(25 * time.Millisecond); ctx.Err() == nil; <-tick {
		var records []*kgo.Record
		for i := range perWrite {
			records = append(records, &kgo.Record{Key: fmt.Append(nil, l.written+i), Value: make([]byte, 100)})
		}
		began := time.Now()
		if err := producer.ProduceSync(l.Context(), records...).FirstErr(); err != nil {
			return err
		}
		l.written, l.longest = l.written+perWrite, max(l.longest, time.Since(began))
	}
	return nil
}

// verify ends the load, and checks that no write has failed and that the topic is complete.
func (l *load) verify() {
	l.Helper()
	l.stop()
	for range 2 {
		select {
		case err := <-l.done:
			l.must(err)
		case <-time.After(2 * time.Minute):
			l.Fatal("the last write was not acknowledged")
		}
	}
	l.Logf("%s: %d records; the slowest write took %v", l.topic, l.written, l.longest.Round(time.Millisecond))
	l.readAll()
}

// readAll checks that the topic has each number once, and in order within its partition.
func (l *load) readAll() {
	l.Helper()
	consumer := l.client(append(l.options, kgo.ConsumeTopics(l.topic))...)
	defer consumer.Close()
	ctx, cancel := context.WithTimeout(l.Context(), 2*time.Minute)
	defer cancel()
	next := map[int32]int{}
	for read := 0; read < l.written || read == 0; {
		records := consumer.PollFetches(ctx).Records()
		if ctx.Err() != nil {
			l.Fatalf("%s has only %d of %d records", l.topic, read, l.written)
		}
		for _, r := range records {
			n, err := strconv.Atoi(string(r.Key))
			if err != nil || n < next[r.Partition] || n >= l.written {
				l.Fatalf("%s-%d has %s after %d", l.topic, r.Partition, r.Key, next[r.Partition]-1)
			}
			next[r.Partition] = n + 1
			read++
		}
	}
}
