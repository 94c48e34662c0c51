//go:build integration

package takeover

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/test/peer"
)

var (
	seedFlag   = flag.Uint64("seed", 1, "of the random choices; 0: a new one")
	roundsFlag = flag.Int("rounds", 1, "how many random directories, two at a time")
)

// history tracks everything that was ever sent to a directory.
type history struct {
	mu      sync.Mutex
	sent    map[string]*fate // by the record's header "id"
	topics  map[string]bool  // the value is true for a compacted topic
	trimmed map[string]int64 // by topic-partition: records below this offset may be gone
}

// fate is a sent record and its outcome.
type fate struct {
	topic      string
	partition  int32
	key, value []byte
	acked      bool
	offset     int64 // valid if acked is set
	txn        *transaction
}

// transaction is the outcome of a transaction. Records outside of transactions have a nil pointer.
type transaction struct{ committed, aborted bool } // both false: open, or the outcome is unknown

// parts is the number of partitions of each random topic.
const parts = 2

// most limits the number of records that a producer sends per turn. It is enough to make every
// partition roll and be compacted.
const most = 1500

// smallestSegment is the lowest segment size of a random topic. Brokers refuse larger batches.
const smallestSegment = 4000

// kinds lists the topics in a random directory. All have small segments.
var kinds = []struct {
	name    string
	compact bool
	configs map[string]string
}{
	{"plain", false, nil},
	{"append-time", false, map[string]string{"message.timestamp.type": "LogAppendTime"}},
	{"recompressed", false, map[string]string{"compression.type": "zstd"}},
	{"rolled", false, map[string]string{"segment.ms": "300", "index.interval.bytes": "0"}},
	{"compacted", true, map[string]string{"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.01", "segment.ms": "200"}},
	{"both", true, map[string]string{"cleanup.policy": "compact,delete", "min.cleanable.dirty.ratio": "0.01"}},
}

// grow creates a topic of every kind. Their names end with tag.
func (h *history) grow(ctx context.Context, t *testing.T, admin *kadm.Client, r *rand.Rand, tag string) {
	t.Helper()
	for _, k := range kinds {
		c := map[string]*string{}
		for name, v := range k.configs {
			c[name] = &v
		}
		size := fmt.Sprint(smallestSegment + r.IntN(60000))
		c["internal.segment.bytes"] = &size
		name := k.name + "-" + tag
		if _, err := admin.CreateTopic(ctx, parts, 1, c, name); err != nil {
			t.Fatalf("create %s: %v", name, err)
		}
		h.mu.Lock()
		h.topics[name] = k.compact
		h.mu.Unlock()
	}
}

// record returns a producer's next record, for a random topic.
func (h *history) record(r *rand.Rand, id string, txn *transaction) *kgo.Record {
	h.mu.Lock()
	defer h.mu.Unlock()
	names := slices.Sorted(maps.Keys(h.topics))
	f := &fate{topic: names[r.IntN(len(names))], partition: int32(r.IntN(parts)), key: fmt.Appendf(nil, "key-%d", r.IntN(40)), value: word(r, r.IntN(1200)), txn: txn}
	if r.IntN(10) == 0 {
		f.value = nil
	}
	h.sent[id] = f
	return &kgo.Record{Topic: f.topic, Partition: f.partition, Key: f.key, Value: f.value, Headers: []kgo.RecordHeader{{Key: "id", Value: []byte(id)}}}
}

// acknowledged stores the offset of a record.
func (h *history) acknowledged(id string, offset int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.sent[id].acked, h.sent[id].offset = true, offset
}

// storm writes to the node from several concurrent producers until ctx is done. It then waits for
// the outstanding records, unless the node has exited. If the node is Kafka, one of the producers
// runs transactions.
func (h *history) storm(ctx context.Context, t *testing.T, n peer.Node, r *rand.Rand, tag string) {
	t.Helper()
	alive, gone := context.WithCancel(t.Context())
	defer gone()
	go func() {
		select {
		case <-n.Exited():
			gone()
		case <-alive.Done():
		}
	}()
	var all sync.WaitGroup
	for i := range 4 {
		tag, r := fmt.Sprintf("%s-%d", tag, i), rand.New(rand.NewPCG(r.Uint64(), r.Uint64()))
		inTransactions := i == 3 && n.Software() == peer.Kafka
		// UnknownTopicRetries is necessary because a broker discovers new topics with a delay.
		o := []kgo.Opt{kgo.SeedBrokers(n.Addr()), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.RequiredAcks(kgo.AllISRAcks()), kgo.AlwaysRetryEOF(),
			kgo.ProducerBatchCompression(codecs[r.IntN(len(codecs))].codec), kgo.ProducerLinger(time.Duration(r.IntN(5)) * time.Millisecond), kgo.MaxBufferedRecords(200),
			kgo.UnknownTopicRetries(-1), kgo.MetadataMinAge(50 * time.Millisecond), kgo.ProducerBatchMaxBytes(smallestSegment - 200)}
		switch {
		case inTransactions:
			o = append(o, kgo.TransactionalID("txn-"+tag))
		case r.IntN(3) == 0:
			o = append(o, kgo.DisableIdempotentWrite())
		}
		cl, err := kgo.NewClient(o...)
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()
		next := 0
		send := func(txn *transaction) {
			id := fmt.Sprintf("%s-%d", tag, next)
			next++
			cl.Produce(alive, h.record(r, id, txn), func(rec *kgo.Record, err error) {
				if err == nil {
					h.acknowledged(id, rec.Offset)
				} else if alive.Err() == nil && !errors.Is(err, kgo.ErrAborting) {
					t.Errorf("record %s: %v", id, err)
				}
			})
		}
		all.Go(func() {
			for ctx.Err() == nil && alive.Err() == nil && next < most {
				if !inTransactions {
					send(nil)
					if next%20 == 0 {
						if err := cl.Flush(alive); err != nil {
							return
						}
					}
					continue
				}
				txn := &transaction{}
				if err := cl.BeginTransaction(); err != nil {
					t.Errorf("begin: %v", err)
					return
				}
				for range 1 + r.IntN(12) {
					send(txn)
				}
				if cl.Flush(alive) != nil {
					return
				}
				commit := r.IntN(3) > 0
				if err := cl.EndTransaction(alive, kgo.TransactionEndTry(commit)); err != nil {
					if alive.Err() == nil {
						t.Errorf("end transaction: %v", err)
					}
					return
				}
				h.mu.Lock()
				txn.committed, txn.aborted = commit, !commit
				h.mu.Unlock()
			}
			cl.Flush(alive)
		})
	}
	all.Wait()
}

// ask queries a node's data and compares the answers with the history. Kafka may end a transaction
// between two queries, so ask retries if there are differences.
func (h *history) ask(t *testing.T, d *directory, n peer.Node) *answers {
	t.Helper()
	for again := 3; ; again-- {
		a := d.ask(t, n)
		wrong := h.wrong(t, a)
		if len(wrong) == 0 {
			return a
		}
		if again == 0 || n.Software() != peer.Kafka {
			t.Errorf("%d wrong:\n%s", len(wrong), strings.Join(wrong[:min(len(wrong), atMost)], "\n"))
			return a
		}
	}
}

// wrong returns the differences between a broker's answers and the history. Every acknowledged
// record must be present exactly once, unchanged and at its offset. A compacted topic must contain
// at least the newest record of each key. There must be no record that was not sent. read_committed
// must return the right records.
func (h *history) wrong(t *testing.T, a *answers) []string {
	t.Helper()
	h.mu.Lock()
	defer h.mu.Unlock()
	var wrong []string
	seen := map[string]bool{}
	latest := map[string]int64{} // by topic-partition and key: the highest offset found
	for _, l := range a.records {
		var got line
		if err := json.Unmarshal([]byte(l), &got); err != nil {
			t.Fatal(err)
		}
		id := ""
		if len(got.Headers) == 1 && len(got.Headers[0]) == 2 {
			id, _ = got.Headers[0][1].(string)
		}
		f := h.sent[id]
		switch {
		case f == nil:
			wrong = append(wrong, "nobody sent "+l)
			continue
		case seen[id]:
			wrong = append(wrong, "twice there: "+l)
		case f.topic != got.Topic || f.partition != got.Partition || !reflect.DeepEqual(shown(f.key), got.Key) || !reflect.DeepEqual(shown(f.value), got.Value):
			wrong = append(wrong, fmt.Sprintf("sent was %s-%d %q %q, there is %s", f.topic, f.partition, f.key, f.value, l))
		case f.acked && f.offset != got.Offset:
			wrong = append(wrong, fmt.Sprintf("acknowledged at %d: %s", f.offset, l))
		}
		seen[id] = true
		tp := fmt.Sprintf("%s-%d", got.Topic, got.Partition)
		key := tp + " " + string(f.key)
		latest[key] = max(latest[key], got.Offset)
		if f.txn != nil && !f.txn.committed && !f.txn.aborted {
			continue
		}
		stable := at(a.offsets[tp].LastStable)
		if visible := got.Committed == nil; visible != ((f.txn == nil || f.txn.committed) && got.Offset < stable) {
			wrong = append(wrong, fmt.Sprintf("read_committed sees it: %v, last stable %d, transaction %+v: %s", visible, stable, f.txn, l))
		}
	}
	acked := 0
	for id, f := range h.sent {
		if !f.acked {
			continue
		}
		acked++
		tp := fmt.Sprintf("%s-%d", f.topic, f.partition)
		if seen[id] || f.offset < h.trimmed[tp] ||
			(h.topics[f.topic] && (f.offset < latest[tp+" "+string(f.key)] || f.value == nil || (f.txn != nil && !f.txn.committed))) {
			continue
		}
		wrong = append(wrong, fmt.Sprintf("acknowledged, but gone: %s-%d at %d, key %s, id %s, transaction %+v", f.topic, f.partition, f.offset, f.key, id, f.txn))
	}
	t.Logf("%d records sent, %d acknowledged, %d there", len(h.sent), acked, len(a.records))
	slices.Sort(wrong)
	return wrong
}

// settled reports whether no transaction is open.
func settled(a *answers) bool {
	for _, o := range a.offsets {
		if !reflect.DeepEqual(o.Latest, o.LastStable) {
			return false
		}
	}
	return true
}

// without returns the answers without compacted and internal topics, which may change on their own.
func (h *history) without(a *answers) *answers {
	out := &answers{offsets: map[string]partitionOffset{}, admin: a.admin}
	for _, l := range a.records {
		var got line
		if json.Unmarshal([]byte(l), &got) == nil && !h.topics[got.Topic] {
			out.records = append(out.records, l)
		}
	}
	for name, o := range a.offsets {
		if !h.topics[o.Topic] && !strings.HasPrefix(name, "__") {
			out.offsets[name] = o
		}
	}
	return out
}

// ended removes the partitions to which records were added. If Kafka was killed during
// transactions, it ends them at its next start. In doing so, it adds markers even to partitions
// that a transaction had not written to yet, and again if all markers had been written but the
// record that completes the transaction had not.
func ended(want, got *answers) {
	for name, w := range want.offsets {
		if g, ok := got.offsets[name]; ok && at(g.Latest) > at(w.Latest) {
			delete(want.offsets, name)
			delete(got.offsets, name)
		}
	}
}

// at returns the offset in a result of ListOffsets, or -1 if there is none.
func at(s stamp) int64 {
	if s, ok := s.([]any); ok && len(s) > 0 {
		n, _ := s[0].(json.Number).Int64()
		return n
	}
	return -1
}

func chooseSeed() uint64 { return cmp.Or(*seedFlag, rand.Uint64()) }

// TestRandom makes Kafka and Highwater write to the same directory in turn. Each turn has a random
// load and ends with a clean stop or with a kill during the load. After every start, the node
// should find everything that the other one acknowledged.
func TestRandom(t *testing.T) {
	seed := chooseSeed()
	for round := range *roundsFlag {
		t.Run(fmt.Sprint(round), func(t *testing.T) {
			t.Parallel()
			t.Logf("seed %d (with -rounds=1)", seed+uint64(round))
			turns(t, rand.New(rand.NewPCG(seed+uint64(round), 0)))
		})
	}
}

// turns creates a directory that Kafka and Highwater use in turn.
func turns(t *testing.T, r *rand.Rand) {
	d := format(t, "log.retention.ms=-1", "log.cleaner.backoff.ms=100", "log.cleaner.dedupe.buffer.size=4194304", "log.flush.offset.checkpoint.interval.ms=700",
		"replica.high.watermark.checkpoint.interval.ms=500", "metadata.log.max.record.bytes.between.snapshots=4000", "transaction.state.log.num.partitions=3",
		"log.segment.delete.delay.ms=1000")
	h := &history{sent: map[string]*fate{}, topics: map[string]bool{}, trimmed: map[string]int64{}}
	var last *answers // the answers at the end of the previous turn; nil after a kill
	cleanly := true
	// hanging is set after Kafka was killed during transactions, which its next start may end.
	hanging := false
	for turn, s := range []peer.Software{peer.Kafka, peer.Highwater, peer.Kafka, peer.Highwater, peer.Highwater, peer.Kafka} {
		tag := fmt.Sprintf("t%d", turn)
		n := d.start(t, s, "")
		if turn > 0 {
			found := h.ask(t, d, n)
			if last != nil && settled(last) {
				sameRecords(t, h.without(last), h.without(found))
				want, got := h.without(last), h.without(found)
				if hanging && s == peer.Kafka {
					ended(want, got)
				}
				sameOffsets(t, want, got, false)
				sameAdmin(t, last, found, served...)
				sameConfigs(t, last, found, "TOPIC", "BROKER")
			}
		}
		d.noComplaints(t, cleanly)
		func() {
			ctx, cancel := context.WithTimeout(t.Context(), loadTimeout)
			defer cancel()
			control, err := kgo.NewClient(kgo.SeedBrokers(n.Addr()))
			if err != nil {
				t.Fatal(err)
			}
			defer control.Close()
			h.grow(ctx, t, kadm.NewClient(control), r, tag)
			long, kill := time.Duration(1000+r.IntN(2500))*time.Millisecond, turn < 5 && r.IntN(2) == 0
			ctx, cancel = context.WithTimeout(ctx, long)
			defer cancel()
			done := make(chan struct{})
			go func() { defer close(done); h.storm(ctx, t, n, r, tag) }()
			<-ctx.Done()
			last, cleanly = nil, !kill
			if kill {
				d.kill(t)
				<-done
				hanging = hanging || s == peer.Kafka
				t.Logf("%s was killed after %v", s, long.Round(time.Millisecond))
				return
			}
			<-done
			topic := "plain-" + tag
			var o kadm.Offsets
			o.Add(kadm.Offset{Topic: topic, At: int64(r.IntN(5))})
			deleted, err := kadm.NewClient(control).DeleteRecords(t.Context(), o)
			if err == nil {
				err = deleted.Error()
			}
			// The partition may contain fewer records than that.
			if err != nil && !strings.Contains(err.Error(), "OFFSET_OUT_OF_RANGE") {
				t.Errorf("delete records: %v", err)
			}
			h.trimmed[topic+"-0"] = deleted[topic][0].LowWatermark
			last = h.ask(t, d, n)
			d.stop(t)
			if s == peer.Highwater {
				d.sound(t, nil)
			}
		}()
		if t.Failed() {
			return
		}
	}
}
