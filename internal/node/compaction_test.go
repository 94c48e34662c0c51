package node_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// TestReadCompacted verifies that a client can read a compacted log to its end from every start
// offset and with both isolation levels. Whole batches are missing at the ends of segments.
func TestReadCompacted(t *testing.T) {
	t.Parallel()
	ctx := patient(t)
	c, fsys := inMemory(t, "log.cleaner.backoff.ms=50")
	n := startOn(t, c, fsys)
	defer stop(t, n)
	cl := client(t, n, kgo.MetadataMinAge(10*time.Millisecond))
	defer cl.Close()
	val := func(s string) *string { return &s }
	if _, err := kadm.NewClient(cl).CreateTopic(ctx, 1, 1, map[string]*string{"cleanup.policy": val("compact"), "segment.ms": val("1000"), "min.cleanable.dirty.ratio": val("0.0")}, "t"); err != nil {
		t.Fatal(err)
	}
	settle(t, n)
	// The records' timestamps make each round start a new segment. All rounds except the last use
	// the same two keys.
	begin := time.Now().Add(-30 * time.Minute)
	end := int64(0)
	for i := range 6 {
		for _, key := range []string{"a", "b"} {
			at := begin.Add(time.Duration(2*i) * time.Minute)
			if i == 5 {
				key += " last"
			} else if key == "b" {
				at = at.Add(100 * time.Millisecond) // a separate batch in the same segment
			}
			r := &kgo.Record{Topic: "t", Key: []byte(key), Value: fmt.Append(nil, i), Timestamp: at}
			if err := cl.ProduceSync(ctx, r).FirstErr(); err != nil {
				t.Fatal(err)
			}
			end = r.Offset + 1
		}
	}
	read := func(from int64, level kgo.IsolationLevel) (offsets []int64) {
		reader := client(t, n, kgo.FetchIsolationLevel(level), kgo.FetchMaxWait(50*time.Millisecond),
			kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"t": {0: kgo.NewOffset().At(from)}}))
		defer reader.Close()
		for {
			f := reader.PollFetches(ctx)
			if err := f.Err(); err != nil {
				t.Fatalf("from %d: %v after %v", from, err, offsets)
			}
			f.EachRecord(func(r *kgo.Record) { offsets = append(offsets, r.Offset) })
			if len(offsets) > 0 && offsets[len(offsets)-1] == end-1 {
				return offsets
			}
		}
	}
	wait.Until(t, "the cleaner", func() bool { return len(read(0, kgo.ReadUncommitted())) == 4 })
	want := []int64{8, 9, 10, 11}
	for from := range end {
		for _, level := range []kgo.IsolationLevel{kgo.ReadUncommitted(), kgo.ReadCommitted()} {
			got := read(from, level)
			left := want[max(0, min(len(want)-1, int(from-want[0]))):]
			if fmt.Sprint(got) != fmt.Sprint(left) {
				t.Errorf("from %d: offsets %v, want %v", from, got, left)
			}
		}
	}
}

// TestReadCompactedTransactions compacts a log with aborted transactions, including one at the very
// end. A fetch from any offset should return a batch that extends past it, to ensure that consumers
// reach the end of the log.
func TestReadCompactedTransactions(t *testing.T) {
	t.Parallel()
	ctx := patient(t)
	c, fsys := inMemory(t, "log.cleaner.backoff.ms=50", "transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1", "transaction.state.log.num.partitions=1")
	n := startOn(t, c, fsys)
	defer stop(t, n)
	cl := client(t, n, kgo.MetadataMinAge(10*time.Millisecond), kgo.TransactionalID("x"))
	defer cl.Close()
	val := func(s string) *string { return &s }
	if _, err := kadm.NewClient(cl).CreateTopic(ctx, 1, 1, map[string]*string{
		"cleanup.policy": val("compact"), "segment.ms": val("1"), "min.cleanable.dirty.ratio": val("0.0"), "delete.retention.ms": val("0"),
	}, "t"); err != nil {
		t.Fatal(err)
	}
	settle(t, n)
	for i, commit := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort, kgo.TryCommit, kgo.TryAbort, kgo.TryAbort} {
		if err := cl.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		for _, key := range []string{"a", "b"} {
			r := &kgo.Record{Topic: "t", Key: []byte(key), Value: fmt.Append(nil, i)}
			if err := cl.ProduceSync(ctx, r).FirstErr(); err != nil {
				t.Fatal(err)
			}
			<-time.After(3 * time.Millisecond) // a later timestamp starts a new segment
		}
		if err := cl.EndTransaction(ctx, commit); err != nil {
			t.Fatal(err)
		}
	}
	// The last marker may be written after the response to EndTxn.
	const end int64 = 15
	wait.Equal(t, fmt.Sprint(end), func() string { return fmt.Sprint(listed(t, n, 7, "t", 0, -1).Offset) })
	// next returns the offset after the last complete batch in a fetch response.
	next := func(offset int64) int64 {
		p := fetchFrom(t, n, "t", 0, offset)
		reached := offset
		for rest := p.RecordBatches; ; {
			batch, more, err := record.Next(rest)
			if err != nil || p.ErrorCode != 0 {
				t.Fatalf("offset %d: error %d, %v", offset, p.ErrorCode, err)
			}
			if batch == nil {
				return reached
			}
			if batch.LastOffset() < reached {
				t.Errorf("offset %d: a batch that ends at %d", offset, batch.LastOffset())
			}
			rest, reached = more, batch.NextOffset()
		}
	}
	wait.Until(t, "the cleaner", func() bool {
		b, _, err := record.Next(fetchFrom(t, n, "t", 0, 0).RecordBatches)
		return err == nil && b.BaseOffset() > 0 // the first transaction's records are gone
	})
	for offset := range end {
		from := offset
		for from < end {
			to := next(from)
			if to == from {
				t.Fatalf("a reader from %d gets no further than %d", offset, from)
			}
			from = to
		}
	}

	for _, level := range []kgo.IsolationLevel{kgo.ReadUncommitted(), kgo.ReadCommitted()} {
		reader := client(t, n, kgo.FetchIsolationLevel(level), kgo.FetchMaxWait(50*time.Millisecond), kgo.KeepControlRecords(),
			kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"t": {0: kgo.NewOffset().At(0)}}))
		for last := int64(-1); last < end-1; { // the last record is a marker
			f := reader.PollFetches(ctx)
			if err := f.Err(); err != nil {
				t.Fatalf("behind offset %d: %v", last, err)
			}
			f.EachRecord(func(r *kgo.Record) { last = r.Offset })
		}
		reader.Close()
	}
}
