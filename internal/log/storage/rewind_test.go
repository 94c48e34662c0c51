package storage

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/producer"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// The producer ids of a rewindLog.
const (
	idempotent   = iota + 1
	newEpochs    // idempotent, and often starts a new epoch
	sameEpoch    // transactional, with transaction.version 1
	markerEpochs // transactional, with transaction.version 2
	rare         // idempotent
)

// rewindLog is a log with several kinds of producers, and a record of its batches.
type rewindLog struct {
	t       *testing.T
	fsys    *memfs.FS
	dir     *Dir
	log     *Log
	batches []record.Facts
	want    *producer.State // the result of applying all batches
}

var rewindNow = time.UnixMilli(1000)

func newRewindLog(t *testing.T) *rewindLog {
	r := &rewindLog{t: t, fsys: memfs.New(), want: producer.NewState(0)}
	r.dir, r.log = faultLog(t, r.fsys, DefaultConfig())
	return r
}

func (r *rewindLog) restart() {
	err := r.dir.Close(1)
	if err == nil {
		r.dir = newDir(r.t, r.fsys)
		r.log, _, err = r.dir.Open(logfile.PartitionDir{Name: faultPartition.String(), Partition: faultPartition}, DefaultConfig(), rewindNow)
	}
	if err != nil {
		r.t.Fatal(err)
	}
}

// write appends a producer's next batch. If end is set, it ends the transaction or the epoch.
func (r *rewindLog) write(id kafka.ProducerID, size int, end bool) {
	p := r.want.Get(id)
	if p == nil {
		p = &producer.Producer{TxnFirstOffset: -1}
	}
	o, at := recordtest.Sequenced(id, p.LastSequence()+1), int64(1000+len(r.batches))
	o.ProducerEpoch, o.Transactional = p.Epoch, id == sameEpoch || id == markerEpochs
	if end && id == newEpochs {
		o.ProducerEpoch, o.BaseSequence = p.Epoch+1, 0
	}
	b, origin := recordtest.Batch(r.t, o, at, strings.Repeat("v", size)), record.Client
	if end && p.TxnFirstOffset >= 0 {
		if id == markerEpochs {
			o.ProducerEpoch++
		}
		marker := record.Marker{Type: record.Abort, CoordinatorEpoch: int32(len(r.batches))}
		b, origin = record.MarkerBatch(0, 0, at, id, o.ProducerEpoch, marker), record.Coordinator
	}
	v := recordtest.Validate(r.t, b, r.log.Config().Validation(r.log.Partition(), origin, rewindNow))
	defer v.Release()
	if _, err := r.log.AppendAsLeader(v, LeaderAppend{Now: rewindNow, LeaderEpoch: 1, Origin: origin}); err != nil {
		r.t.Fatal(err)
	}
	r.batches = append(r.batches, v.Batches[0])
	r.want.Apply(&v.Batches[0])
}

// truncate removes n batches, compares the producers, and returns the number of reads.
func (r *rewindLog) truncate(n int) (reads int) {
	r.t.Helper()
	keep := len(r.batches) - n
	end, removed := r.batches[keep].FirstOffset, map[kafka.ProducerID]int{}
	for _, f := range r.batches[keep:] {
		removed[f.ProducerID]++
	}
	r.batches, r.want = r.batches[:keep], producer.NewState(0)
	for _, f := range r.batches {
		r.want.Apply(&f)
	}
	r.fsys.SetFault(func(op memfs.Op) error {
		if op.Kind == memfs.OpRead {
			reads++
		}
		return nil
	})
	defer r.fsys.SetFault(nil)
	if err := r.log.TruncateTo(end, rewindNow); err != nil {
		r.t.Fatal(err)
	}
	got := r.log.producers
	if a, b := fmt.Sprintf("%+v %+v", got.Entries(), got.Ongoing()), fmt.Sprintf("%+v %+v", r.want.Entries(), r.want.Ongoing()); a != b {
		r.t.Fatalf("truncated to %d\nproducers %s\nwant      %s", end, a, b)
	}
	for _, t := range got.Unreplicated() {
		if !slices.Contains(r.want.Unreplicated(), t) {
			r.t.Fatalf("truncated to %d: the transaction %+v has not ended", end, t)
		}
	}
	// A snapshot doesn't preserve the timestamp of a batch that a marker follows.
	same := func(a, b producer.Batch) bool {
		return a.LastSequence == b.LastSequence && a.LastOffset == b.LastOffset
	}
	for _, want := range r.want.Sorted() {
		id := want.ID
		p := got.Get(id)
		if (removed[id] > 0 && len(p.Batches()) < min(len(want.Batches()), producer.MaxDuplicates-removed[id])) || len(p.Batches()) > len(want.Batches()) || !slices.EqualFunc(p.Batches(), want.Batches()[len(want.Batches())-len(p.Batches()):], same) {
			r.t.Fatalf("truncated to %d: producer %d has the batches %v, want %v", end, id, p.Batches(), want.Batches())
		}
	}
	if snapshots := r.log.snapshots.offsets; len(snapshots) == 0 || snapshots[len(snapshots)-1] != end {
		r.t.Fatalf("truncated to %d: snapshots %v", end, snapshots)
	}
	return reads
}

// After any truncation, the producers are those of a replay of the whole log.
func TestRewindEqualsReplay(t *testing.T) {
	for seed := range uint64(20) {
		rng, r := rand.New(rand.NewPCG(seed, 0)), newRewindLog(t)
		for range 40 {
			for range 15 + rng.IntN(20) {
				id := idempotent + rng.Int64N(4)
				if rng.IntN(30) == 0 {
					id = rare
				}
				r.write(id, rng.IntN(200<<(seed%8)), rng.IntN(2+int(seed)) == 0)
			}
			if rng.IntN(4) == 0 {
				r.restart()
			}
			r.truncate(1 + rng.IntN(14))
		}
	}
}

// A short truncation reads only the end of a large segment.
func TestRewindReadsLittle(t *testing.T) {
	for _, c := range []struct {
		name    string
		id      kafka.ProducerID
		remove  int
		restart bool
	}{
		{"two batches", idempotent, 2, false},
		{"more batches than the state remembers", idempotent, 8, false},
		{"after a restart", idempotent, 2, true},
		{"a new epoch", newEpochs, 12, false},
		{"a marker", sameEpoch, 1, false},
		{"a whole transaction", markerEpochs, 10, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newRewindLog(t)
			for i := range 2000 {
				r.write(c.id, 4000, i%10 == 9)
			}
			if c.restart {
				r.restart()
			}
			if reads := r.truncate(c.remove); reads > 100 {
				t.Errorf("%d reads for a log of 2000 batches", reads)
			}
		})
	}
}

// A producer that writes rarely has no other batch near the end of the log.
func TestRewindOfRareProducer(t *testing.T) {
	r := newRewindLog(t)
	for i := range 2000 {
		r.write(idempotent, 4000, false)
		if i%300 == 199 {
			r.write(rare, 10, false)
		}
	}
	if reads := r.truncate(2); reads > 100 {
		t.Errorf("%d reads for a log of 2000 batches", reads)
	}
}

// The removed batch is the only one of its producer.
func TestRewindOfNewProducer(t *testing.T) {
	r := newRewindLog(t)
	for range 2000 {
		r.write(idempotent, 4000, false)
	}
	r.write(rare, 10, false)
	if reads := r.truncate(1); reads > 100 {
		t.Errorf("%d reads for a log of 2000 batches", reads)
	}
}
