package node_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/highwater/highwater/internal/schema"
)

// TestParallelTransaction writes to many partitions concurrently within one transaction. A
// partition that is still being added should not affect the others. Old clients add their
// partitions themselves.
func TestParallelTransaction(t *testing.T) {
	t.Parallel()
	ctx := patient(t)
	c, fsys := inMemory(t, "transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1", "transaction.state.log.num.partitions=1")
	n := startOn(t, c, fsys)
	defer stop(t, n)
	const partitions, records, rounds = 20, 30, 5
	for name, versions := range map[string]*kversion.Versions{"new": nil, "old": kversion.V3_6_0()} {
		opts := []kgo.Opt{kgo.MetadataMinAge(10 * time.Millisecond), kgo.TransactionalID(name), kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.GzipCompression())}
		if versions != nil {
			opts = append(opts, kgo.MaxVersions(versions))
		}
		cl := client(t, n, opts...)
		if _, err := kadm.NewClient(cl).CreateTopic(ctx, partitions, 1, nil, name); err != nil {
			t.Fatal(err)
		}
		settle(t, n)
		want := 0
		for round := range rounds {
			if err := cl.BeginTransaction(); err != nil {
				t.Fatal(err)
			}
			var wg sync.WaitGroup
			for p := range int32(partitions) {
				wg.Go(func() {
					for i := range records {
						if err := cl.ProduceSync(ctx, &kgo.Record{Topic: name, Partition: p, Value: fmt.Append(nil, i)}).FirstErr(); err != nil {
							t.Errorf("%s client, partition %d, record %d: %v", name, p, i, err)
							return
						}
					}
				})
			}
			wg.Wait()
			commit := round%2 == 0
			if err := cl.EndTransaction(ctx, kgo.TransactionEndTry(commit)); err != nil {
				t.Fatalf("%s client, round %d: %v", name, round, err)
			}
			if commit {
				want += partitions * records
			}
		}
		cl.Close()
		reader := client(t, n, kgo.ConsumeTopics(name), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
		got := 0
		for got < want {
			f := reader.PollFetches(ctx)
			if err := f.Err(); err != nil {
				t.Fatalf("%s client: %d of %d records: %v", name, got, want, err)
			}
			got += f.NumRecords()
		}
		if got != want {
			t.Errorf("%s client: %d records, want %d", name, got, want)
		}
		reader.Close()
	}
}

// TestProducerIDs requests many producer IDs from two brokers. No ID should be handed out twice,
// not even after a restart of the whole cluster.
func TestProducerIDs(t *testing.T) {
	t.Parallel()
	cs := formatCluster(t, 2)
	seen := map[int64]bool{}
	for round := range 2 {
		nodes := startAll(t, cs)
		var mu sync.Mutex
		var wg sync.WaitGroup
		for i, n := range nodes {
			const each = 1500 // more than one block of IDs
			requests := make([]kmsg.Request, each)
			for j := range requests {
				req := kmsg.NewPtrInitProducerIDRequest()
				req.Version, req.ProducerID, req.ProducerEpoch = 4, -1, -1
				requests[j] = req
			}
			conn := frames(t, n.Addr("PLAINTEXT"), requests...)
			wg.Go(func() {
				for range each {
					_, body, err := read(conn)
					resp := kmsg.NewPtrInitProducerIDResponse()
					resp.Version = 4
					if err == nil {
						err = schema.ReadResponse(resp, body[1:]) // after the tagged fields
					}
					if err != nil {
						t.Error(err)
						return
					}
					mu.Lock()
					if resp.ErrorCode != 0 || resp.ProducerEpoch != 0 || seen[resp.ProducerID] {
						t.Errorf("round %d, node %d: %+v, given out before: %v", round, i+1, resp, seen[resp.ProducerID])
					}
					seen[resp.ProducerID] = true
					mu.Unlock()
				}
			})
		}
		wg.Wait()
		for _, n := range nodes {
			wg.Go(func() { stop(t, n) })
		}
		wg.Wait()
	}
}
