//go:build integration

package unfriendly

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// clientTimeout is that of sessions and transactions. A stall outlasts it.
	clientTimeout = 10 * time.Second
	stallTime     = clientTimeout * 3 / 2
	writeInterval = 200 * time.Millisecond
)

// franzClient is a client of franz-go in the test's process. After an error or a crash, it closes
// its sockets without a word to the brokers, and a new instance takes its place.
type franzClient struct {
	w        *world
	role     string
	options  func() []kgo.Opt // for the next instance
	step     func(context.Context, *kgo.Client) error
	interval time.Duration // between steps

	crashes, stalls atomic.Bool // at the next call of misbehave
}

var errCrash = errors.New("the test has crashed this client")

func (c *franzClient) faults() map[string]func() {
	return map[string]func(){
		"crashed " + c.role: func() { c.crashes.Store(true) },
		"stalled " + c.role: func() { c.stalls.Store(true) },
	}
}

// misbehave is called in the middle of a step.
func (c *franzClient) misbehave(ctx context.Context) error {
	if c.stalls.Swap(false) {
		pass(ctx, stallTime)
	}
	if c.crashes.Swap(false) {
		return errCrash
	}
	return nil
}

func (c *franzClient) run(ctx context.Context) {
	for pass(ctx, writeInterval) {
		life, die := context.WithCancel(ctx)
		client, err := kgo.NewClient(append(c.options(), kgo.WithContext(life))...)
		if err != nil {
			die()
			c.w.t.Error(err)
			return
		}
		// Only Close ends the wait for records that are in flight.
		closed := make(chan struct{})
		context.AfterFunc(life, func() {
			client.CloseAllowingRebalance()
			close(closed)
		})
		for err == nil && pass(ctx, c.interval) {
			err = c.step(ctx, client)
		}
		die()
		<-closed
		if ctx.Err() == nil && err != errCrash {
			c.w.t.Logf("%s a %s starts again after: %v", time.Now().UTC().Format(time.TimeOnly), c.role, err)
		}
	}
}

// franzApp has a user of its name, and two groups with two members each. One group uses the classic
// protocol, and the other that of KIP-848.
func (w *world) franzApp(name string, kind topicKind, writer *franzClient) *application {
	a := w.newApplication(name, kind, name+"-classic", name+"-consumer")
	w.addUser(name, fmt.Sprintf("--operation Read --operation Write --topic %s", name),
		fmt.Sprintf("--operation Read --resource-pattern-type prefixed --group %s-", name),
		fmt.Sprintf("--operation Write --resource-pattern-type prefixed --transactional-id %s-", name))
	a.clients = []client{writer}
	for range 2 {
		a.clients = append(a.clients, w.reader(name, a.groups[0]), w.reader(name, a.groups[1], kgo.ServerSideBalancer()))
	}
	return a
}

func (w *world) idempotentApp(name string) *application {
	return w.franzApp(name, topicKind{}, w.idempotentWriter(name, writeInterval))
}

func (w *world) compactedApp(name string) *application {
	return w.franzApp(name, topicKind{compacted: true}, w.idempotentWriter(name, writeInterval))
}

// idleApp leaves its connections idle, so that their brokers are often gone when it returns.
func (w *world) idleApp(name string) *application {
	a := w.franzApp(name, topicKind{}, w.idempotentWriter(name, *duration/20))
	a.idles = true
	return a
}

func (w *world) transactionalApp(name string) *application {
	return w.franzApp(name, topicKind{}, w.transactionalWriter(name))
}

// writerOptions avoid compression, so that some requests are large.
func (w *world) writerOptions(user string) []kgo.Opt {
	return append(w.login(user, w.seeds), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))
}

// produce writes two records to each partition. A record in a hundred is large. transaction is nil
// outside of one.
func (w *world) produce(ctx context.Context, client *kgo.Client, topic string, transaction *outcome) error {
	var records []*kgo.Record
	for i := range int32(2 * partitions) {
		padding := 100
		if rand.N(100) == 0 {
			padding = 20_000
		}
		records = append(records, w.ledger.newRecord(topic, i%partitions, padding, cmp.Or(transaction, new(unknown))))
	}
	results := client.ProduceSync(ctx, records...)
	for _, r := range results {
		if r.Err == nil {
			w.ledger.noteWritten(r.Record, transaction != nil)
		}
	}
	return results.FirstErr()
}

func (w *world) idempotentWriter(topic string, interval time.Duration) *franzClient {
	c := &franzClient{w: w, role: "idempotent producer", interval: interval, options: func() []kgo.Opt { return w.writerOptions(topic) }}
	c.step = func(ctx context.Context, client *kgo.Client) (err error) {
		w.write(func() { err = w.produce(ctx, client, topic, nil) })
		if err != nil {
			return err
		}
		return c.misbehave(ctx)
	}
	return c
}

// transactionalWriter aborts a transaction in four. It misbehaves inside a transaction. Half of its
// instances get a new transactional id, so that only the timeout ends what the last one left open.
func (w *world) transactionalWriter(topic string) *franzClient {
	id := 0
	c := &franzClient{w: w, role: "transactional producer", interval: writeInterval, options: func() []kgo.Opt {
		id += rand.N(2)
		return append(w.writerOptions(topic), kgo.TransactionalID(fmt.Sprint(topic, "-", id)), kgo.TransactionTimeout(clientTimeout))
	}}
	transact := func(ctx context.Context, client *kgo.Client) error {
		if err := client.BeginTransaction(); err != nil {
			return err
		}
		// It counts as aborted until the client asks for a commit.
		o := new(aborted)
		if err := w.produce(ctx, client, topic, o); err != nil {
			return err
		}
		if err := c.misbehave(ctx); err != nil {
			return err
		}
		if rand.N(4) == 0 {
			return client.EndTransaction(ctx, kgo.TryAbort)
		}
		w.ledger.decide(o, unknown)
		if err := client.EndTransaction(ctx, kgo.TryCommit); err != nil {
			return err
		}
		w.ledger.decide(o, acknowledged)
		return nil
	}
	c.step = func(ctx context.Context, client *kgo.Client) (err error) {
		w.write(func() { err = transact(ctx, client) })
		return err
	}
	return c
}

// reader commits after each poll. It misbehaves between the two, while it holds up rebalances.
func (w *world) reader(topic, group string, more ...kgo.Opt) *franzClient {
	c := &franzClient{w: w, role: "group member", interval: 2 * writeInterval, options: func() []kgo.Opt {
		return slices.Concat(w.login(topic, w.seeds), more, []kgo.Opt{
			kgo.ConsumeTopics(topic), kgo.ConsumerGroup(group), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
			kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(), kgo.ConsumeResetOffset(kgo.NoResetOffset().AtStart()),
			kgo.SessionTimeout(clientTimeout), kgo.RebalanceTimeout(clientTimeout), kgo.HeartbeatInterval(time.Second),
		})
	}}
	c.step = func(ctx context.Context, client *kgo.Client) error {
		defer client.AllowRebalance()
		fetches := client.PollFetches(ctx)
		records := fetches.Records()
		for _, r := range records {
			w.ledger.noteRead(group, r)
		}
		if err := c.misbehave(ctx); err != nil {
			return err
		}
		if err := client.CommitRecords(ctx, records...); err != nil {
			return err
		}
		for _, r := range records {
			w.ledger.noteCommitted(group, r)
		}
		return w.judgeFetches(fetches)
	}
	return c
}

// judgeFetches fails the test if a reader's position has vanished from its log. The client recovers
// from other errors by itself.
func (w *world) judgeFetches(fetches kgo.Fetches) (err error) {
	fetches.EachError(func(topic string, partition int32, cause error) {
		if errors.Is(cause, kerr.OffsetOutOfRange) || errors.As(cause, new(*kgo.ErrDataLoss)) {
			err = fmt.Errorf("read %s-%d: %w", topic, partition, cause)
			w.t.Error(err)
		}
	})
	return err
}
