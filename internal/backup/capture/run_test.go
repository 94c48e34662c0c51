package capture

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/highwatertest"
	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/backup/backuploop"
	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/objstore"
	"github.com/highwater/highwater/internal/objstore/objstoretest"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// fixture has a node with a record in each of three topics. It is the run's network too.
type fixture struct {
	Options
	t       *testing.T
	network *backuploop.Network

	mu       sync.Mutex
	requests []kmsg.Request
}

func newFixture(t *testing.T) *fixture {
	t.Parallel()
	login, err := backuploop.NewLogin(nil, nil)
	must.Succeed(t, err)
	f := &fixture{t: t, network: backuploop.NewNetwork(t.Context(), login, "")}
	t.Cleanup(f.network.Close)
	f.Options = Options{
		Store:   archive.Options{Bucket: new(objstoretest.Faulty), Runtime: backuploop.NewRuntime(t.Context())},
		Network: f, Bootstrap: highwatertest.Start(t).Brokers(), Log: slog.New(slog.DiscardHandler), Run: "01", Interval: time.Millisecond,
	}
	c, err := kgo.NewClient(kgo.SeedBrokers(f.Bootstrap...))
	must.Succeed(t, err)
	defer c.Close()
	for name, policy := range map[string]string{"output": "delete", "positions": "delete", "table": "compact"} {
		topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: 1, ReplicationFactor: 1, Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: "cleanup.policy", Value: &policy}}}
		_, err := c.Request(t.Context(), &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{topic}, TimeoutMillis: 60_000})
		must.Succeed(t, err)
	}
	var records []*kgo.Record
	for _, name := range []string{"output", "positions", "table"} {
		records = append(records, &kgo.Record{Topic: name, Key: []byte("key"), Value: []byte("value")})
	}
	must.Succeed(t, c.ProduceSync(t.Context(), records...).FirstErr())
	return f
}

func (f *fixture) Request(address string, req kmsg.Request, timeout time.Duration) (kmsg.Response, error) {
	f.mu.Lock()
	f.requests = append(f.requests, req)
	f.mu.Unlock()
	return f.network.Request(address, req, timeout)
}

// run calls after with the number of each point, from 1 on, until that returns true.
func (f *fixture) run(after func(n int, s *backup.Summary) (done bool)) {
	ctx, stop := context.WithTimeout(f.t.Context(), wait.Patience)
	defer stop()
	n := 0
	f.Completed = func(s *backup.Summary) {
		n++
		if after(n, s) {
			stop()
		}
	}
	if err := Run(ctx, f.Options); !errors.Is(err, context.Canceled) {
		f.t.Fatal(err)
	}
}

func TestProgressIsNotedBeforeOutput(t *testing.T) {
	f := newFixture(t)
	f.Progress = func(topic string) bool { return topic == "positions" }
	f.run(func(int, *backup.Summary) bool { return true })
	var order [][]string
	for _, req := range f.requests {
		if list, ok := req.(*kmsg.ListOffsetsRequest); ok && list.Topics[0].Partitions[0].Timestamp == describe.Latest {
			var topics []string
			for _, of := range list.Topics {
				topics = append(topics, of.Topic)
			}
			order = append(order, topics)
		}
	}
	if got := fmt.Sprint(order[len(order)-3:]); got != "[[positions] [table] [output]]" {
		t.Error(got)
	}
}

func TestNewConnectionNeedsProof(t *testing.T) {
	f := newFixture(t)
	var connections int64
	f.Connections = func(string) int64 { return connections }
	refetches := func(req kmsg.Request) bool {
		fetch, ok := req.(*kmsg.FetchRequest)
		return ok && fetch.Topics[0].Partitions[0].FetchOffset == 0
	}
	f.run(func(n int, _ *backup.Summary) bool {
		f.mu.Lock()
		defer f.mu.Unlock()
		if got := slices.ContainsFunc(f.requests, refetches); n > 1 && got != (n == 3) {
			t.Errorf("point %d has fetched a last batch again: %v", n, got)
		}
		f.requests = nil
		if n == 2 {
			connections++
		}
		return n == 4
	})
}

func TestPointAfterEmptiedBucketIsWhole(t *testing.T) {
	f, ctx, lost := newFixture(t), t.Context(), 0
	f.Lost = func(objects int) { lost += objects }
	f.run(func(n int, s *backup.Summary) bool {
		store := archive.Open(f.Store, s.Cluster)
		p, err := store.Point(ctx, s.ID)
		must.Succeed(t, err)
		c, err := store.Contents(ctx, p, nil)
		must.Succeed(t, err)
		if records, err := c.Verify(ctx, nil); records != 3 || err != nil || (lost > 0) != (n > 2) {
			t.Errorf("point %d has %d records, after %d lost objects: %v", n, records, lost, err)
		}
		if n == 2 {
			var keys []string
			must.Succeed(t, f.Store.Bucket.List(ctx, "", func(o objstore.Object) { keys = append(keys, o.Key) }))
			for _, key := range keys {
				must.Succeed(t, f.Store.Bucket.Delete(ctx, key))
			}
		}
		return n == 4
	})
}

// The pack is not the oldest, so no probe meets it.
func TestLostPackIsSoonFound(t *testing.T) {
	f, ctx, lost := newFixture(t), t.Context(), 0
	f.Lost = func(objects int) { lost += objects }
	clock := &skippingRuntime{Runtime: f.Store.Runtime}
	f.Store.Runtime = clock
	f.run(func(n int, _ *backup.Summary) bool {
		if n == 2 {
			var keys []string
			must.Succeed(t, f.Store.Bucket.List(ctx, "packs/", func(o objstore.Object) { keys = append(keys, o.Key) }))
			must.Succeed(t, f.Store.Bucket.Delete(ctx, slices.Max(keys)))
		}
		clock.ahead.Add(int64(time.Minute))
		return n == 3
	})
	if lost != 1 {
		t.Errorf("a minute later, it has found %d lost objects", lost)
	}
}

// skippingRuntime has a clock that is ahead.
type skippingRuntime struct {
	backup.Runtime
	ahead atomic.Int64
}

func (r *skippingRuntime) Now() time.Time { return r.Runtime.Now().Add(time.Duration(r.ahead.Load())) }

// The point that has the new copies can't be stored, so the run goes back to the damaged ones. Its
// next survey takes longer than a point usually waits.
func TestKnownLossOutlastsAFailedPoint(t *testing.T) {
	f, ctx := newFixture(t), t.Context()
	f.Patience, f.CheckEvery = 300*time.Millisecond, time.Hour
	var found, failed atomic.Bool
	f.Lost = func(objects int) { found.Store(found.Load() || objects > 0) }
	f.Failed = func(error) { failed.Store(true) }
	f.Store.Bucket = &objstoretest.Faulty{Decide: func(op, key string) objstoretest.Fault {
		switch {
		case op == "put" && strings.HasPrefix(key, "states/") && found.Load() && !failed.Load():
			return objstoretest.Fail
		case op == "list" && strings.HasPrefix(key, "packs/") && failed.Load():
			time.Sleep(2 * f.Patience)
		}
		return objstoretest.None
	}}
	f.Store.Runtime = hurriedRuntime{f.Store.Runtime}
	f.run(func(n int, s *backup.Summary) bool {
		if n == 1 { // only the scrub can find this damage
			var all []objstore.Object
			must.Succeed(t, f.Store.Bucket.List(ctx, "packs/", func(o objstore.Object) { all = append(all, o) }))
			for _, o := range all {
				must.Succeed(t, f.Store.Bucket.Put(ctx, o.Key, objstore.Bytes(make([]byte, o.Size))))
			}
		}
		if !failed.Load() {
			return false
		}
		store := archive.Open(f.Store, s.Cluster)
		p, err := store.Point(ctx, s.ID)
		must.Succeed(t, err)
		c, err := store.Contents(ctx, p, nil)
		must.Succeed(t, err)
		if _, err := c.Verify(ctx, nil); err != nil {
			t.Errorf("the point has the lacks %v: %v", s.Lacks, err)
		}
		return true
	})
}

// hurriedRuntime shortens the pauses between the attempts at a request.
type hurriedRuntime struct{ backup.Runtime }

func (r hurriedRuntime) Sleep(d time.Duration) { r.Runtime.Sleep(min(d, 10*time.Millisecond)) }

func TestCheckFromTheFutureIsIgnored(t *testing.T) {
	f := newFixture(t)
	clock := &skippingRuntime{Runtime: f.Store.Runtime}
	f.Store.Runtime, f.CheckEvery, f.Once = clock, time.Hour, true
	var checked time.Time
	f.Checked = func(at time.Time) { checked = at }
	for i, ahead := range []time.Duration{0, 365 * 24 * time.Hour, 0} {
		clock.ahead.Store(int64(ahead))
		f.Run = fmt.Sprint("0", i)
		must.Succeed(t, Run(t.Context(), f.Options))
	}
	if checked.IsZero() || backup.InFuture(checked, clock.Now()) {
		t.Errorf("the last check is from %v", checked)
	}
}

func TestFailedCheckFailsASingleRun(t *testing.T) {
	f, failures := newFixture(t), 0
	f.Store.Runtime, f.CheckEvery, f.Once = hurriedRuntime{f.Store.Runtime}, time.Hour, true
	must.Succeed(t, Run(t.Context(), f.Options))
	f.Store.Bucket.(*objstoretest.Faulty).Decide = func(op, key string) objstoretest.Fault {
		if op == "read" && strings.HasPrefix(key, "packs/") {
			return objstoretest.Fail
		}
		return objstoretest.None
	}
	f.Run, f.Failed = "02", func(error) { failures++ }
	if err := Run(t.Context(), f.Options); !errors.Is(err, objstoretest.ErrInjected) || failures != 1 {
		t.Errorf("got %v, and %d failures", err, failures)
	}
}

// Each response is overwritten before its buffer is used again.
func TestFetchesShareBuffers(t *testing.T) {
	f, ctx := newFixture(t), t.Context()
	c, err := kgo.NewClient(kgo.SeedBrokers(f.Bootstrap...), kgo.ProducerBatchCompression(kgo.NoCompression()))
	must.Succeed(t, err)
	defer c.Close()
	buffers, filled := map[*byte]bool{}, 0
	f.RequestInto = func(buffer []byte, address string, req kmsg.Request, timeout time.Duration) (kmsg.Response, error) {
		const probe = 100_000
		clear(buffer)
		resp, err := f.network.RequestInto(buffer, address, req, timeout)
		buffers[&buffer[0]], filled = true, filled+int(buffer[probe]/'x')
		return resp, err
	}
	f.run(func(n int, s *backup.Summary) bool {
		if n < 3 {
			must.Succeed(t, c.ProduceSync(ctx, &kgo.Record{Topic: "output", Value: []byte(strings.Repeat("x", 200_000))}).FirstErr())
			return false
		}
		store := archive.Open(f.Store, s.Cluster)
		p, err := store.Point(ctx, s.ID)
		must.Succeed(t, err)
		contents, err := store.Contents(ctx, p, nil)
		must.Succeed(t, err)
		if records, err := contents.Verify(ctx, nil); records != 5 || err != nil {
			t.Errorf("the point has %d records: %v", records, err)
		}
		return true
	})
	if len(buffers) != 1 || filled < 2 {
		t.Errorf("%d buffers have had %d large responses", len(buffers), filled)
	}
}
