package storage

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/testkit/mutant"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// journalModel runs random work on the durable logs of one directory, until its power fails.
type journalModel struct {
	t    testing.TB
	r    *rand.Rand
	fsys *memfs.FS
	dir  *Dir
	now  time.Time
	logs [3]modelledLog

	epoch    kafka.LeaderEpoch
	replayed int64
}

// modelledLog is what a start may find of a log.
type modelledLog struct {
	*Log
	partition kafka.TopicPartition
	batches   []record.Batch // all that it may have, from offset 0 on
	durable   kafka.Offset   // it must have those below
	start     kafka.Offset   // unless they are below this
}

func (m *journalModel) config() Config {
	c := durableConfig()
	c.SegmentBytes, c.OnlyReplica, c.RetentionTime = 120_000, true, -1
	return c
}

// start opens the logs, and compares them with the model.
func (m *journalModel) start() (err error) {
	m.dir, err = OpenDir("d", Options{FS: m.fsys, Files: NewFiles(m.fsys, 64), JournalBytes: 1 << 20, Rand: m.r})
	if err != nil {
		return err
	}
	if err := m.dir.Begin(); err != nil {
		return err
	}
	all, err := m.dir.Partitions()
	if err != nil {
		return err
	}
	for _, p := range all {
		if p.Kind == logfile.Current {
			_, found, err := m.dir.Open(p, m.config(), m.now)
			if err != nil {
				return err
			}
			m.replayed += found.Replayed
			m.t.Logf("opened %s with %d records from the journal: %v", p.Name, found.Replayed, found.Notes)
		}
	}
	m.dir.Loaded()
	m.dir.Missing().Take() // checkpoints may still list a deleted log
	if err := m.dir.Journal().Damage(); err != nil {
		m.t.Fatalf("a crash has damaged the journal: %v", err)
	}
	for i := range m.logs {
		l := &m.logs[i]
		l.partition = kafka.TopicPartition{Topic: "t", Partition: int32(i)}
		l.Log = m.dir.Log(l.partition)
		if err := m.compare(l); err != nil {
			return err
		}
	}
	return nil
}

func (m *journalModel) compare(l *modelledLog) error {
	if l.Log == nil {
		if l.durable > 0 {
			m.t.Fatalf("%v is gone, but was durable up to %d", l.partition, l.durable)
		}
		return m.create(l)
	}
	end := l.EndOffset()
	if end < l.durable || l.LogStartOffset() > l.start || (l.Incomplete() && l.durable > 0) {
		m.t.Fatalf("%v has the offsets %d to %d, want at least %d to %d; misses the end %d and %v",
			l.partition, l.LogStartOffset(), end, l.start, l.durable, l.Health().MissingEnd(), l.Health().MissingSegments())
	}
	l.keepBelow(end)
	read, next := l.BatchesFrom(l.LogStartOffset()), l.LogStartOffset()
	defer read.Close()
	for _, want := range l.batches {
		if want.NextOffset() <= next {
			continue
		}
		got, err := read.Next()
		if got != nil {
			got, err = read.Whole()
		}
		if err != nil {
			return err
		}
		if !bytes.Equal(got, want) {
			m.t.Fatalf("%v has another batch at offset %d than was appended there last", l.partition, next)
		}
		next = want.NextOffset()
	}
	if next != end {
		m.t.Fatalf("%v ends at %d, but its records end at %d", l.partition, end, next)
	}
	return l.SetTopicID(kafka.TopicID{1})
}

func (l *modelledLog) keepBelow(end kafka.Offset) {
	for n := len(l.batches); n > 0 && l.batches[n-1].NextOffset() > end; n-- {
		l.batches = l.batches[:n-1]
	}
}

func (m *journalModel) create(l *modelledLog) (err error) {
	*l = modelledLog{partition: l.partition}
	l.Log, err = m.dir.Create(l.partition, kafka.TopicID{1}, m.config(), m.now)
	return err
}

func (m *journalModel) append(l *modelledLog) error {
	size := 1 + m.r.IntN(3000)
	if m.r.IntN(40) == 0 {
		size = 55_000 // two of these are too large for the journal
	}
	value := fmt.Sprintf("%d %*s", m.r.Uint64(), size, "")
	batch := recordtest.Batch(m.t, recordtest.Plain(), 1000, []string{value, value}[m.r.IntN(2):]...)
	v := recordtest.Validate(m.t, batch, l.Config().Validation(l.partition, record.Client, m.now))
	defer v.Release()
	end := l.EndOffset()
	_, err := l.AppendAsLeader(v, LeaderAppend{Now: m.now, LeaderEpoch: m.epoch, Origin: record.Client})
	if v.Batch(0).BaseOffset() == end { // it may have been written despite an error
		l.batches = append(l.batches, bytes.Clone(v.Bytes))
	}
	return err
}

func (m *journalModel) truncate(l *modelledLog) error {
	to := max(l.EndOffset()-m.r.Int64N(6), l.start+1)
	for _, b := range l.batches {
		if b.BaseOffset() < to && to < b.NextOffset() {
			to = b.NextOffset()
		}
	}
	l.durable = min(l.durable, to)
	err := l.TruncateTo(to, m.now)
	if err == nil {
		l.keepBelow(to)
	}
	return err
}

func (m *journalModel) tend() error {
	m.now = m.now.Add(time.Duration(m.r.IntN(600)) * time.Second)
	due, _, err := m.dir.Journal().Tend(m.now, func() bool { return m.r.IntN(4) > 0 })
	for _, l := range due {
		err = errors.Join(err, l.Flush(l.EndOffset()))
	}
	return err
}

func (m *journalModel) step() error {
	l := &m.logs[m.r.IntN(len(m.logs))]
	n := m.r.IntN(100)
	m.t.Logf("step %d on %v with the offsets %d to %d; synced to %d, durable to %d", n, l.partition, l.LogStartOffset(), l.EndOffset(), l.RecoveryPoint(), l.DurableEnd())
	switch {
	case n < 45:
		return m.append(l)
	case n < 72:
		return makeDurable(l.Log)
	case n < 82:
		return m.tend()
	case n < 85:
		return l.Flush(l.EndOffset())
	case n < 86: // like a follower that catches up
		l.SetHighWatermark(l.EndOffset())
		return m.dir.Checkpoints().WriteHighWatermarks()
	case n < 89:
		c := m.dir.Checkpoints()
		return errors.Join(c.WriteHighWatermarks(), c.WriteRecoveryPoints())
	case n < 92:
		m.epoch++
		return l.AssignEpoch(m.epoch, l.EndOffset())
	case n < 95:
		return m.truncate(l)
	case n < 99:
		start := l.HighWatermark() - m.r.Int64N(4)
		l.start = max(l.start, start)
		_, err := l.AdvanceStartOffset(start)
		if err = errors.Join(err, m.dir.Checkpoints().WriteStartOffsets()); err == nil {
			_, err = l.DeleteOldSegments(m.now)
		}
		return err
	}
	l.durable = 0
	if _, err := m.dir.Delete(l.Log, [16]byte{byte(m.r.Uint32()), byte(m.r.Uint32()), byte(m.r.Uint32())}); err != nil {
		return err
	}
	return m.create(l)
}

// live runs one process. It returns when that has met the power failure, or is to be killed.
func (m *journalModel) live() error {
	if err := m.start(); err != nil {
		return err
	}
	for range m.r.IntN(150) {
		if err := m.step(); err != nil {
			return err
		}
		for i := range m.logs {
			l := &m.logs[i]
			l.durable = max(l.durable, l.DurableEnd())
			l.SetHighWatermark(max(l.HighWatermark(), l.DurableEnd()))
		}
	}
	if m.r.IntN(8) == 0 {
		return m.dir.Close(1)
	}
	return nil
}

var errKilled = errors.New("the process is killed")

// liveAndEnd lets a process end at some disk call. If it is only killed, that call fails, and a
// failed sync leaves its data in the page cache alone.
func (m *journalModel) liveAndEnd() {
	calls, killed := m.r.IntN(1<<(4+m.r.IntN(8))), m.r.IntN(3) == 0
	m.fsys.FailPowerAfter(calls)
	if killed {
		m.fsys.SetFault(func(op memfs.Op) error {
			if op.Kind.Changes() {
				calls--
			}
			if calls < 0 {
				return errKilled
			}
			return nil
		})
	}
	err := m.live()
	if err != nil && !errors.Is(err, memfs.ErrPowerFailure) && !errors.Is(err, errKilled) {
		m.t.Fatal(err)
	}
	m.t.Logf("the process ends: %v; only killed: %v", err, killed)
	if killed {
		m.fsys = m.fsys.Restart()
	} else {
		m.fsys = m.fsys.Crash(m.r)
	}
}

// TestJournalModel ends processes at any disk call, also during their start. Each start must find
// all durable records, and none that a truncation or a deletion has removed.
func TestJournalModel(t *testing.T) {
	var replayed int64
	for seed := range uint64(seeds(800, 100)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			replayed += runJournalModel(t, withDir(t), seed)
		})
	}
	if replayed == 0 {
		t.Error("no start has taken a record from the journal")
	}
}

func runJournalModel(t testing.TB, fsys *memfs.FS, seed uint64) (replayed int64) {
	m := &journalModel{t: t, r: rand.New(rand.NewPCG(seed, 1)), fsys: fsys, now: time.UnixMilli(1000)}
	for range 10 {
		m.liveAndEnd()
	}
	return m.replayed
}

// expectsFailure panics with a modelFailure instead of failing the test.
type expectsFailure struct{ testing.TB }

type modelFailure string

func (expectsFailure) Logf(string, ...any) {}
func (expectsFailure) Fatal(args ...any)   { panic(modelFailure(fmt.Sprint(args...))) }

func (expectsFailure) Fatalf(format string, args ...any) {
	panic(modelFailure(fmt.Sprintf(format, args...)))
}

func TestJournalMutants(t *testing.T) {
	m := func(name, rule, file, text, instead string) mutant.Mutant {
		return mutant.Mutant{Name: name, Rule: rule, Edits: []mutant.Edit{{"log/" + file, text, instead}}}
	}
	mutant.Test(t, []mutant.Mutant{
		m("TruncateWithoutVoid", "a truncation voids the log's entries", "storage/journal.go", `l.dir.journal.void(l.partition)`, `error(nil)`),
		m("CreateWithoutVoid", "a new log voids the entries of its name", "storage/dir.go", `d.journal.freeName(l.partition)`, `error(nil)`),
		m("NoReplay", "a start takes the records that only the journal has", "storage/journal_replay.go", `range r.missing {`, `range r.missing[:0] {`),
		m("ReleaseUnsynced", "a file is used again only once its logs are synced", "journal/files.go", `if !logs.Synced(p, end) {`, `if false && !logs.Synced(p, end) {`),
		m("CheckpointAboveDurableEnd", "the checkpoint has no high watermark above the durable end", "storage/dir_checkpoints.go", `min(l.hw.Load(), l.DurableEnd())`, `l.hw.Load()`),
		m("AlwaysAnchored", "a log is synced in place before its first entry", "storage/journal.go", `&& l.anchored.Load()`, ``),
	}, func(_ string, seed uint64) (err error) {
		defer func() {
			p := recover()
			if failure, ok := p.(modelFailure); ok {
				err = errors.New(string(failure))
			} else if p != nil {
				panic(p)
			}
		}()
		runJournalModel(expectsFailure{t}, withDir(t), seed)
		return nil
	})
}
