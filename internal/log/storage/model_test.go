package storage

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/producer"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/testkit/effort"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

var modelPartition = kafka.TopicPartition{Topic: "m", Partition: 3}

// world runs random operations, power failures and restarts on one log, and compares the log with a
// simple model.
type world struct {
	t      testing.TB
	rng    *rand.Rand
	fsys   *memfs.FS
	config Config
	now    time.Time
	dir    *Dir
	log    *Log

	batches     []modelBatch // everything that is, or may be, in the log
	start       kafka.Offset // upper bound of the log start offset
	durable     kafka.Offset // everything below it was acknowledged as synced
	epoch       kafka.LeaderEpoch
	value       int
	producer    [3]modelProducer
	recovery    int // number of segments recovered by the last open
	syncAllFrom int // see Options.SyncAllFrom
	// trimmed is set when records have been removed at the start. In that case the producer state
	// can't be rebuilt from the log.
	trimmed bool
	// lacksHeaders is set if the test may have cost a segment its header index.
	lacksHeaders bool
	// before, if not nil, is also valid content, because a truncation may be incomplete.
	before []modelBatch
}

type modelBatch struct {
	raw         record.Batch
	first, last kafka.Offset
}

type modelProducer struct {
	epoch    kafka.ProducerEpoch
	sequence int32
	open     bool
}

func smallSegments() Config {
	c := DefaultConfig()
	c.SegmentBytes = 1500
	c.IndexIntervalBytes = 100
	c.SegmentIndexBytes = 200
	c.RetentionBytes = -1
	c.FileDeleteDelay = 0
	return c
}

func newWorld(t testing.TB, seed uint64, config Config) *world {
	w := &world{t: t, rng: rand.New(rand.NewPCG(seed, 7)), fsys: memfs.New(), config: config, now: time.UnixMilli(1_700_000_000_000)}
	// There is only one log, so closing it uses a single sync of the whole disk with 1, but not
	// with 2.
	w.syncAllFrom = 1 + int(seed%2)
	if err := w.fsys.MkdirAll("data/d"); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(w.fsys.SyncDir("data"), w.fsys.SyncDir(".")); err != nil {
		t.Fatal(err)
	}
	return w
}

// open opens the directory and the log, creating the log if it doesn't exist.
func (w *world) open() error {
	d, err := OpenDir("data/d", Options{FS: w.fsys, Files: NewFiles(w.fsys, 3), ProducerExpiration: 240 * time.Hour, SyncAllFrom: w.syncAllFrom})
	if err != nil {
		return err
	}
	w.dir = d
	if err := d.Begin(); err != nil {
		return err
	}
	dirs, err := d.Partitions()
	if err != nil {
		return err
	}
	for _, p := range dirs {
		if p.Kind == logfile.Current {
			var r Recovery
			w.log, r, err = d.Open(p, w.config, w.now)
			w.recovery = r.Recovered
			if err == nil && w.log.TopicID().IsZero() {
				err = w.log.SetTopicID(kafka.TopicID{9})
			}
			return err
		}
	}
	w.log, err = d.Create(modelPartition, kafka.TopicID{9}, w.config, w.now)
	return err
}

// noFinding returns err, or an error if a log without a fault of its disk counts as damaged.
func noFinding(l *Log, err error) error {
	for next := kafka.Offset(0); err == nil && next >= 0; {
		var found []segment.Damage
		if found, next, err = l.Health().InspectSegment(next, time.Time{}); found != nil || l.Damage() != nil {
			return fmt.Errorf("a finding without a fault: %+v", append(found, l.Damage()...))
		}
	}
	return err
}

// step performs one random operation.
func (w *world) step() error {
	switch n := w.rng.IntN(100); {
	case n < 62:
		return w.append()
	case n < 70:
		return w.flush()
	case n < 73:
		return w.dir.Checkpoints().WriteRecoveryPoints()
	case n < 75:
		return errors.Join(w.dir.Checkpoints().WriteStartOffsets(), w.dir.Checkpoints().WriteHighWatermarks())
	case n < 80:
		w.epoch++
		return w.log.AssignEpoch(w.epoch, w.log.EndOffset())
	case n < 83:
		return w.advanceStart()
	case n < 87:
		_, err := w.log.DeleteOldSegments(w.now)
		w.trimmed = w.trimmed || w.log.LogStartOffset() > 0
		w.start = max(w.start, w.log.LogStartOffset())
		if err == nil {
			_, err = w.log.RemoveDeleted(w.now)
		}
		return err
	case n < 92:
		return w.truncate()
	case n < 95:
		if err := w.dir.Close(5); err != nil {
			return err
		}
		w.durable = w.end()
		if err := w.open(); err != nil {
			return err
		}
		w.learnProducers()
		return nil
	default:
		w.now = w.now.Add(time.Duration(w.rng.IntN(3000)) * time.Millisecond)
		return w.log.PrepareRoll()
	}
}

func (w *world) end() kafka.Offset {
	if n := len(w.batches); n > 0 {
		return w.batches[n-1].last + 1
	}
	return w.log.EndOffset()
}

// build returns a batch from a random producer.
func (w *world) build() (b record.Batch, origin record.Origin, done func()) {
	o := record.DefaultBatchOptions(0)
	o.Codec = []codec.Type{codec.None, codec.None, codec.LZ4}[w.rng.IntN(3)]
	i := w.rng.IntN(4)
	done = func() {}
	if i < 3 {
		p := &w.producer[i]
		o.ProducerID, o.ProducerEpoch = int64(i+1), p.epoch
		if i == 2 && p.open && w.rng.IntN(2) == 0 {
			kind := record.Commit
			if w.rng.IntN(2) == 0 {
				kind = record.Abort
			}
			return record.MarkerBatch(0, 0, w.now.UnixMilli(), 3, p.epoch, record.Marker{Type: kind, CoordinatorEpoch: 1}), record.Coordinator, func() { p.open = false }
		}
		o.BaseSequence, o.Transactional = p.sequence, i == 2
	}
	r := record.NewBuilder(o)
	n := 1 + w.rng.IntN(4)
	for range n {
		w.value++
		r.Append(w.now.UnixMilli()+int64(w.rng.IntN(2000)-1000), []byte("k"), fmt.Appendf(nil, "%d %s", w.value, bytes.Repeat([]byte("x"), w.rng.IntN(60))))
	}
	b, err := r.Build()
	if err != nil {
		w.t.Fatal(err)
	}
	if i < 3 {
		p := &w.producer[i]
		done = func() { p.sequence, p.open = record.AddSequence(p.sequence, int32(n)), i == 2 }
	}
	return b, record.Client, done
}

func (w *world) append() error {
	b, origin, done := w.build()
	o := w.config.Validation(modelPartition, origin, w.now)
	v, err := record.Validate(b, &o)
	if err != nil {
		w.t.Fatal(err)
	}
	defer v.Release()
	end := w.log.EndOffset()
	// AppendAsLeader assigns the same values again. The model needs them now because the append may
	// fail.
	v.Assign(end, w.epoch, w.now.UnixMilli())
	m := modelBatch{raw: slices.Clone(record.Batch(v.Bytes)), first: v.FirstOffset, last: v.LastOffset}
	w.batches = append(w.batches, m)
	done()
	a, err := w.log.AppendAsLeader(v, LeaderAppend{Now: w.now, LeaderEpoch: w.epoch, Origin: origin})
	if err != nil {
		return err
	}
	if a.Duplicate || a.FirstOffset != m.first || a.LastOffset != m.last {
		w.t.Fatalf("appended %+v, want offsets %d to %d", a, m.first, m.last)
	}
	if a.MustFlush {
		if err := w.log.Flush(a.LastOffset + 1); err != nil {
			return err
		}
		w.durable = a.LastOffset + 1
	}
	w.log.SetHighWatermark(w.log.EndOffset())
	return nil
}

func (w *world) flush() error {
	end := w.log.EndOffset()
	if end%2 == 0 {
		if err := syncPeriodically(w.dir, w.now); err != nil {
			return err
		}
	}
	if err := w.log.Flush(end); err != nil {
		return err
	}
	w.durable = max(w.durable, end)
	return nil
}

func (w *world) advanceStart() error {
	start, hw := w.log.LogStartOffset(), w.log.HighWatermark()
	if hw <= start {
		return nil
	}
	to := start + 1 + w.rng.Int64N(hw-start)
	w.start, w.trimmed = max(w.start, to), true
	_, err := w.log.AdvanceStartOffset(to)
	return err
}

// truncate truncates the log at a batch boundary, like a follower whose new leader has different
// records.
func (w *world) truncate() error {
	if w.rng.IntN(3) > 0 {
		return nil
	}
	var ends []kafka.Offset
	for _, b := range w.batches {
		if b.first >= w.log.LogStartOffset() {
			ends = append(ends, b.first)
		}
	}
	if len(ends) == 0 {
		return nil
	}
	to := ends[w.rng.IntN(len(ends))]
	w.before = slices.Clone(w.batches)
	w.batches = slices.DeleteFunc(w.batches, func(b modelBatch) bool { return b.last >= to })
	w.durable = min(w.durable, to)
	w.log.SetHighWatermark(min(w.log.HighWatermark(), to))
	if err := w.log.TruncateTo(to, w.now); err != nil {
		return err
	}
	w.before = nil
	w.learnProducers()
	if e, ok := w.log.LatestEpoch(); ok && to%2 == 0 {
		w.epoch = e // the leader has more records of the last epoch that is left
		return nil
	}
	w.epoch++
	return w.log.AssignEpoch(w.epoch, w.log.EndOffset())
}

// verify compares the log with the model. lost is set if there was a power failure, so unsynced
// records may be missing at the end.
func (w *world) verify(lost bool) error {
	end := w.log.EndOffset()
	w.log.SetHighWatermark(end)
	if !lost && end != w.end() {
		return fmt.Errorf("end offset %d, want %d", end, w.end())
	}
	if end < w.durable {
		return fmt.Errorf("end offset %d, but everything below %d was synced", end, w.durable)
	}
	if start := w.log.LogStartOffset(); start > max(w.start, 0) || (!lost && start != w.start) {
		return fmt.Errorf("start offset %d, want %d", start, w.start)
	}
	err := w.compare(w.batches, end)
	if err != nil && w.before != nil {
		if w.compare(w.before, end) == nil {
			w.batches, err = w.before, nil
		}
	}
	if err != nil {
		return err
	}
	w.batches = slices.DeleteFunc(slices.Clone(w.batches), func(b modelBatch) bool { return b.last >= end })
	w.before = nil
	if err := compareHeaders(w.log); err != nil && !w.lacksHeaders {
		return err
	}
	if err := w.compareTimes(); err != nil {
		return err
	}
	return w.compareProducers()
}

// compare reads the log in small fetches. It must find exactly the batches of the model, from the
// log start offset to end.
func (w *world) compare(want []modelBatch, end kafka.Offset) error {
	offset := w.log.LogStartOffset()
	for _, m := range want {
		if m.last < offset || m.last >= end {
			continue
		}
		s, err := w.log.Read(offset, 1+w.rng.IntN(2000), true, end)
		if err != nil {
			return fmt.Errorf("read at %d: %w", offset, err)
		}
		buf := make([]byte, s.Len())
		n, _ := s.ReadAt(buf, 0)
		s.Release()
		if n != len(buf) || len(buf) < len(m.raw) || !bytes.Equal(buf[:len(m.raw)], m.raw) {
			return fmt.Errorf("read at %d: %d bytes, not the batch of offsets %d to %d", offset, n, m.first, m.last)
		}
		offset = m.last + 1
	}
	if offset != end && end > w.log.LogStartOffset() {
		return fmt.Errorf("the model ends at %d, the log at %d", offset, end)
	}
	s, err := w.log.Read(end, 100, true, end+1)
	if err != nil || s.Len() > 0 {
		return fmt.Errorf("read at the end: %d bytes, %v", s.Len(), err)
	}
	if _, err := w.log.Read(end+1, 100, true, end+9); !errors.Is(err, kerr.OffsetOutOfRange) {
		return fmt.Errorf("read beyond the end: %v", err)
	}
	return nil
}

// compareTimes looks up a random timestamp and the largest timestamp, comparing the results with a
// search through all records of the model.
func (w *world) compareTimes() error {
	at := w.now.UnixMilli() - int64(w.rng.IntN(20000)) + 1000
	var want, newest segment.Timestamped
	found, some := false, false
	for _, m := range w.batches {
		for r, err := range m.raw.All() {
			if err != nil {
				return err
			}
			t := segment.Timestamped{Offset: r.Offset, Timestamp: r.Timestamp, Epoch: m.raw.PartitionLeaderEpoch()}
			if !found && r.Offset >= w.log.LogStartOffset() && r.Timestamp >= at {
				want, found = t, true
			}
			if r.Offset >= w.log.LogStartOffset() && (!some || r.Timestamp > newest.Timestamp) {
				newest, some = t, true
			}
		}
	}
	got, ok, err := w.log.OffsetForTimestamp(at, w.log.EndOffset())
	if err != nil || ok != found || got != want {
		return fmt.Errorf("first at or after %d: %+v %v %v, want %+v %v", at, got, ok, err, want, found)
	}
	got, ok, err = w.log.OffsetOfMaxTimestamp()
	if err != nil || ok != some || got != newest {
		return fmt.Errorf("largest timestamp: %+v %v %v, want %+v %v", got, ok, err, newest, some)
	}
	return nil
}

// compareProducers rebuilds the producer state and the leader epochs from the model's batches, and
// compares them with the log.
func (w *world) compareProducers() error {
	ps := producer.NewState(0)
	var epochs EpochHistory
	for _, m := range w.batches {
		f, err := producer.FactsOf(m.raw, 0)
		if err != nil {
			return err
		}
		if e, ok := epochs.latest(); !ok || f.LeaderEpoch > e.Epoch {
			epochs.assign(f.LeaderEpoch, f.FirstOffset)
		}
		ps.Apply(&f)
	}
	if w.trimmed {
		return nil
	}
	ps.Replicated(w.log.EndOffset())
	want := fmt.Sprintf("%+v unstable %d", ps.Entries(), ps.FirstUnstable())
	w.log.mu.Lock()
	got := fmt.Sprintf("%+v unstable %d", w.log.producers.Entries(), w.log.producers.FirstUnstable())
	w.log.mu.Unlock()
	if got != want {
		return fmt.Errorf("producers %s\nwant      %s", got, want)
	}
	for _, e := range epochs.entries {
		if at, ok := w.log.EpochAt(e.Start); !ok || at != e.Epoch {
			return fmt.Errorf("epoch at %d is %d, want %d (log: %v)", e.Start, at, e.Epoch, w.log.Epochs())
		}
	}
	return nil
}

// crash simulates a power failure.
func (w *world) crash() {
	w.fsys = w.fsys.Crash(w.rng)
	w.lacksHeaders = w.lacksHeaders || w.rolledWithoutList()
}

// rolledWithoutList reports whether a power failure has come between the first roll and the first
// list of segments. The next start then drops the header index of the closed segment.
func (w *world) rolledWithoutList() bool {
	entries, _ := w.fsys.List("data/d/" + modelPartition.String()) // it may not exist yet
	segments := 0
	for _, e := range entries {
		if e.Name() == logfile.SegmentListFile {
			return false
		}
		if strings.HasSuffix(e.Name(), logfile.LogSuffix) {
			segments++
		}
	}
	return segments > 1
}

// recovered opens the log after a crash and verifies it. Then it kills the process, this time
// without a power failure, and reopens the log, which must not change anything.
func (w *world) recovered() error {
	if err := w.open(); err != nil {
		return fmt.Errorf("recovery: %w", err)
	}
	if err := noFinding(w.log, w.verify(true)); err != nil {
		return err
	}
	w.durable = w.log.EndOffset() // everything that survived the crash is on disk
	first := w.recovery
	path := w.log.Path()
	before := w.kept(path)
	if err := w.dir.Abandon(); err != nil {
		return err
	}
	if err := w.open(); err != nil {
		return fmt.Errorf("second recovery: %w", err)
	}
	if err := w.verify(true); err != nil {
		return fmt.Errorf("second recovery: %w", err)
	}
	after := w.kept(path)
	if w.recovery != first {
		// The first recovery trusted a segment. Its index files were correct, but they may differ
		// from the ones that recovery writes.
		for _, files := range []map[string][]byte{before, after} {
			maps.DeleteFunc(files, func(name string, _ []byte) bool { return !strings.HasSuffix(name, logfile.LogSuffix) })
		}
	}
	if !maps.EqualFunc(before, after, bytes.Equal) {
		text := "second recovery changed files:"
		for _, name := range slices.Sorted(maps.Keys(before)) {
			if b, ok := after[name]; !ok || !bytes.Equal(b, before[name]) {
				text += fmt.Sprintf("\n%s: %x, now (%v) %x", name, before[name], ok, b)
			}
		}
		return fmt.Errorf("%s\n%v, now %v", text, slices.Sorted(maps.Keys(before)), slices.Sorted(maps.Keys(after)))
	}
	return w.afterRecovery()
}

func (w *world) afterRecovery() error {
	w.learnProducers()
	if e, ok := w.log.LatestEpoch(); ok {
		w.epoch = max(w.epoch, e)
	}
	w.start = w.log.LogStartOffset()
	return nil
}

// kept returns a partition's files, except for those waiting to be deleted.
func (w *world) kept(dir string) map[string][]byte {
	all := contents(w.t, w.fsys, dir)
	for name := range all {
		if strings.HasSuffix(name, logfile.DeletedSuffix) {
			delete(all, name)
		}
		if w.config.Preallocate && strings.HasSuffix(name, logfile.LogSuffix) {
			// A segment that the first recovery created is preallocated.
			all[name] = bytes.TrimRight(all[name], "\x00")
		}
	}
	return all
}

// learnProducers updates the model's producers from the state in the log. If the log has no state
// for a producer, the producer starts a new session. A marker can outlive the records of its
// transaction, leaving a producer without a sequence number.
func (w *world) learnProducers() {
	w.producer = [3]modelProducer{}
	for i := range w.producer {
		w.producer[i].epoch = kafka.ProducerEpoch(w.value % 30000)
	}
	for _, p := range w.log.Producers() {
		w.producer[p.ProducerID-1] = modelProducer{max(p.ProducerEpoch, 0), p.LastSequence + 1, p.CurrentTxnFirstOffset >= 0}
	}
}

// TestModel runs random operations and compares the log with the model. It includes clean restarts
// and kills, but no power failures.
func TestModel(t *testing.T) {
	t.Parallel()
	for seed := range uint64(seeds(150, 40)) {
		c := smallSegments()
		if seed%3 == 0 {
			c.RetentionBytes = 4000
		}
		w := newWorld(t, seed, c)
		if err := w.open(); err != nil {
			t.Fatal(err)
		}
		for i := range 200 {
			err := w.step()
			if err == nil && i%10 == 0 {
				err = w.verify(false)
			}
			if err == nil && w.rng.IntN(60) == 0 {
				// Kill the process. The operating system keeps the written data.
				if err = w.dir.Abandon(); err == nil {
					if err = w.open(); err == nil {
						w.start = min(w.start, w.log.LogStartOffset())
						w.learnProducers()
						err = w.verify(false)
					}
				}
			}
			if err != nil {
				t.Fatalf("seed %d, step %d: %v", seed, i, err)
			}
		}
		if open := w.dir.o.Files.Open(); open > 3 {
			t.Fatalf("seed %d: %d files are open, the limit is 3", seed, open)
		}
		if err := w.dir.Close(1); err != nil {
			t.Fatal(err)
		}
	}
}

// TestPowerCutAtEveryOperation repeats one workload: appends, rolls, flushes, checkpoints,
// truncation, retention, clean shutdown and startup. It simulates a power failure after each file
// operation, several times with different outcomes.
func TestPowerCutAtEveryOperation(t *testing.T) {
	t.Parallel()
	for seed := range uint64(few(3, 1)) {
		for cut := 0; ; cut++ {
			run := newWorld(t, seed, smallSegments())
			run.fsys.FailPowerAfter(cut)
			err := run.open()
			for i := 0; err == nil && i < 90; i++ {
				err = run.step()
			}
			if err == nil {
				if err = run.dir.Close(1); err == nil {
					run.durable = run.end()
				}
			}
			if err != nil && !errors.Is(err, memfs.ErrPowerFailure) {
				t.Fatalf("seed %d, cut after %d: %v", seed, cut, err)
			}
			for outcome := range few(4, 1) {
				w := *run
				w.batches = slices.Clone(run.batches)
				w.rng = rand.New(rand.NewPCG(seed, uint64(cut*100+outcome)))
				w.crash()
				if err := w.recovered(); err != nil {
					t.Fatalf("seed %d, cut after %d, outcome %d: %v", seed, cut, outcome, err)
				}
				if err := w.append(); err != nil {
					t.Fatalf("seed %d, cut after %d, outcome %d: append after recovery: %v", seed, cut, outcome, err)
				}
				if err := w.dir.Close(1); err != nil {
					t.Fatal(err)
				}
			}
			if err == nil {
				t.Logf("seed %d: %d operations", seed, cut)
				break
			}
		}
	}
}

// few returns the number of repetitions for a test, which is smaller under the race detector and
// in a plain go test.
func few(many, underPressure int) int {
	if underRace || !effort.Full() {
		return underPressure
	}
	return many
}

// TestMain makes garbage collections rarer. Under the race detector, they accounted for half of the
// run time.
func TestMain(m *testing.M) {
	debug.SetGCPercent(400)
	m.Run()
}

var allSeeds = flag.Bool("all-seeds", false, "run all seeds of the models, instead of a quarter")

// seeds is like few, but returns all only with -all-seeds.
func seeds(all, least int) int {
	if *allSeeds {
		return all
	}
	return effort.Seeds(few(max(all/4, least), least))
}

// TestPowerCutsFlushEveryMessage runs random operations on hundreds of logs, with several power
// failures each. With flush.messages=1, nothing that was acknowledged may be lost.
func TestPowerCutsFlushEveryMessage(t *testing.T) {
	t.Parallel()
	for seed := range uint64(seeds(1100, 100)) {
		c := smallSegments()
		c.FlushMessages = 1
		if seed%4 == 0 {
			c.RetentionBytes = 3000
		}
		c.Preallocate = seed%5 == 0
		lives(t, seed, c)
	}
}

// TestPowerCuts does the same, but syncs only when the workload requests it.
func TestPowerCuts(t *testing.T) {
	t.Parallel()
	for seed := range uint64(seeds(700, 100)) {
		c := smallSegments()
		c.FlushMessages = int64([]int{1 << 40, 10}[seed%2])
		if seed%4 == 0 {
			c.RetentionBytes = 3000
		}
		c.Preallocate = seed%5 == 0
		lives(t, seed+1_000_000, c)
	}
}

func lives(t *testing.T, seed uint64, c Config) {
	t.Helper()
	if err := tryLives(t, seed, c); err != nil {
		t.Fatal(err)
	}
}

func tryLives(t *testing.T, seed uint64, c Config) error {
	w := newWorld(t, seed, c)
	w.fsys.FailPowerAfter(w.rng.IntN(300))
	err := w.open()
	for life := range 4 {
		for i := 0; err == nil && i < 60; i++ {
			err = w.step()
		}
		if err != nil && !errors.Is(err, memfs.ErrPowerFailure) {
			return fmt.Errorf("seed %d, life %d: %w", seed, life, err)
		}
		w.crash()
		if err = w.recovered(); err != nil {
			return fmt.Errorf("seed %d, life %d: %w", seed, life, err)
		}
		w.fsys.FailPowerAfter(w.rng.IntN(200))
	}
	return nil
}
