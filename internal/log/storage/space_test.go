package storage

import (
	"errors"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/disk"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

const testReserve = 64 << 10

// smallDisk is a directory with a reserve, and one log of a client's topic.
type smallDisk struct {
	t    *testing.T
	fsys *memfs.FS
	dir  *Dir
	log  *Log
}

func newSmallDisk(t *testing.T, c Config) *smallDisk {
	s := &smallDisk{t: t, fsys: memfs.New()}
	s.fsys.SetCapacity(1 << 20)
	must(t, s.fsys.MkdirAll("d"), s.fsys.SyncDir(""))
	s.open()
	s.log = s.create(faultPartition, c)
	s.dir.Space().Check()
	return s
}

func (s *smallDisk) open() {
	var err error
	s.dir, err = OpenDir("d", Options{FS: s.fsys, Files: NewFiles(s.fsys, 64), ProducerExpiration: time.Hour, Reserve: testReserve})
	must(s.t, err)
	must(s.t, s.dir.Begin())
}

// replaceSpace gives an open directory another reserve, or another way to measure its disk.
func replaceSpace(d *Dir, fsys vfs.FS, reserve int64) {
	d.space.Close()
	d.space = d.o.Files.NewSpace(fsys, d.path, reserve, d)
	d.space.Open()
}

func (s *smallDisk) reopen(c Config) {
	s.open()
	var err error
	s.log, _, err = s.dir.Open(logfile.PartitionDir{Name: "f-0", Partition: faultPartition}, c, time.UnixMilli(0))
	must(s.t, err)
}

func (s *smallDisk) create(p kafka.TopicPartition, c Config) *Log {
	l, err := s.dir.Create(p, kafka.TopicID{1}, c, time.UnixMilli(0))
	must(s.t, err)
	return l
}

// leave acts as another program that leaves n free bytes.
func (s *smallDisk) leave(n int64) {
	s.fsys.SetCapacity(0)
	total, free, err := s.fsys.Space("d")
	must(s.t, err)
	s.fsys.SetCapacity(total - free + n)
}

func (s *smallDisk) append(l *Log, b []byte, origin record.Origin) (Appended, error) {
	v := recordtest.Validate(s.t, b, l.Config().Validation(l.Partition(), origin, time.UnixMilli(1000)))
	defer v.Release()
	return l.AppendAsLeader(v, LeaderAppend{Now: time.UnixMilli(1000), LeaderEpoch: 1, Origin: origin})
}

func (s *smallDisk) refused(what string, err error) {
	s.t.Helper()
	if !errors.Is(err, ErrFull) || kerr.Code(err) != kerr.KafkaStorageError.Code || !s.dir.Space().Full() || s.log.Err() != nil || s.dir.Err() != nil {
		s.t.Fatalf("%s: %v; full %v, log %v, directory %v", what, err, s.dir.Space().Full(), s.log.Err(), s.dir.Err())
	}
}

func abortMarker(base kafka.Offset) record.Batch {
	return record.MarkerBatch(base, 1, 1000, 9, 0, record.Marker{Type: record.Abort, CoordinatorEpoch: 1})
}

// TestProducersStopAtTheReserve appends without any call of Check, like a very fast producer.
func TestProducersStopAtTheReserve(t *testing.T) {
	s := newSmallDisk(t, DefaultConfig())
	first := func() record.Batch { return recordtest.Batch(t, recordtest.Sequenced(7, 0), 1000, "x") }
	_, err := s.append(s.log, first(), record.Client)
	for err == nil {
		_, err = plain(s.log, 1000)
	}
	s.refused("append", err)
	if _, free, _ := s.dir.Space().Stat(); free < testReserve*7/8 || free > testReserve || s.dir.Space().Usage().Held != testReserve/2 {
		t.Errorf("%d bytes are free, and %d held", free, s.dir.Space().Usage().Held)
	}
	if a, err := s.append(s.log, first(), record.Client); err != nil || !a.Duplicate {
		t.Errorf("a repeated batch: %+v, %v", a, err)
	}
	_, err = s.append(s.log, abortMarker(0), record.Coordinator)
	must(t, err)

	for _, c := range []struct {
		free int64
		full bool
	}{{testReserve + 1000, true}, {testReserve * 3 / 2, false}, {testReserve + 1000, false}, {testReserve - 1, true}} {
		s.leave(c.free)
		r := s.dir.Space().Check()
		if _, err := plain(s.log, 10); r.Full != c.full || (err != nil) != c.full {
			t.Errorf("with %d free bytes: %+v, %v", c.free, r, err)
		}
	}
}

// TestPartialAppendIsTakenBack lets another program take the space between two measurements.
func TestPartialAppendIsTakenBack(t *testing.T) {
	s := newSmallDisk(t, DefaultConfig())
	_, err := plain(s.log, 100)
	must(t, err)
	s.leave(500)
	_, err = plain(s.log, 1000)
	s.refused("append", err)
	if st, _ := s.fsys.Stat("d/f-0/" + logfile.SegmentName(0, logfile.LogSuffix)); st.Size() != s.log.Size() || s.dir.Space().Usage().Held != testReserve/2 {
		t.Errorf("the file has %d bytes, the log %d; %+v", st.Size(), s.log.Size(), s.dir.Space().Usage())
	}
	s.leave(1 << 20)
	s.dir.Space().Check()
	_, err = plain(s.log, 10)
	must(t, err, s.dir.Close(1))
	s.reopen(DefaultConfig())
	if len(consume(t, s.log, s.log.EndOffset(), 1<<20)) != 2 {
		t.Errorf("the log ends at %d", s.log.EndOffset())
	}
}

// TestWorkGoesOnWithoutSpace has a program that takes every free byte before each step.
func TestWorkGoesOnWithoutSpace(t *testing.T) {
	c := smallSegments()
	s := newSmallDisk(t, c)
	for range 20 {
		_, err := plain(s.log, 200)
		must(t, err)
	}
	var offsets *Log
	commit := func() error {
		_, err := s.append(offsets, recordtest.Batch(t, recordtest.Plain(), 1000, strings.Repeat("o", 900)), record.Coordinator)
		return err
	}
	for i, step := range []func() error{
		s.dir.Checkpoints().WriteHighWatermarks,
		func() error {
			offsets = s.create(kafka.TopicPartition{Topic: kafka.ConsumerOffsetsTopic}, c)
			return nil
		},
		commit, commit, // the second one rolls
		func() error { _, err := s.append(s.log, abortMarker(0), record.Coordinator); return err },
		func() error {
			err := commit()
			for ; err == nil; err = commit() {
				s.leave(0)
			}
			s.refused("commits after half of the reserve file", err)
			return nil
		},
		func() error { return s.log.Flush(s.log.EndOffset()) },
		func() error { return s.log.TruncateTo(15, time.UnixMilli(0)) },
	} {
		s.leave(0)
		if err := step(); err != nil {
			t.Fatalf("step %d: %v", i, err)
		}
	}
	s.leave(0)
	_, err := s.dir.Create(kafka.TopicPartition{Topic: "new"}, kafka.TopicID{2}, c, time.UnixMilli(0))
	s.refused("a new log", err)
	must(t, s.dir.Close(1))

	s.leave(0)
	s.reopen(c)
	if clean, _ := s.dir.Clean(); !clean || !s.dir.Space().Full() || s.log.EndOffset() != 15 {
		t.Errorf("after a start: clean %v, %+v, end %d", clean, s.dir.Space().Usage(), s.log.EndOffset())
	}
	s.leave(1 << 20)
	if r := s.dir.Space().Check(); r.Full || r.Held != testReserve/2 {
		t.Errorf("with space: %+v", r)
	}
}

// TestCatchingUpSparesTheReserve copies an internal topic to a full directory.
func TestCatchingUpSparesTheReserve(t *testing.T) {
	s := newSmallDisk(t, DefaultConfig())
	replaceSpace(s.dir, s.fsys, 8*copySlack)
	l := s.create(kafka.TopicPartition{Topic: kafka.ConsumerOffsetsTopic}, DefaultConfig())
	s.leave(20 * copySlack)
	s.dir.Space().Check()
	fetch := func(size int) error {
		o := record.DefaultBatchOptions(l.EndOffset())
		o.LeaderEpoch = 1
		b := recordtest.Batch(t, o, 1000, strings.Repeat("o", size))
		v := recordtest.Validate(t, b, record.Options{Partition: l.Partition(), Origin: record.Replica, LeaderEpoch: 1})
		defer v.Release()
		_, err := l.AppendAsFollower(v, time.UnixMilli(1000))
		return err
	}
	s.leave(6*copySlack - 1)
	s.dir.Space().Check()
	must(t, fetch(copySlack))
	s.refused("a large fetch", fetch(copySlack))
	s.leave(0)
	must(t, fetch(100))
}

// TestEveryCallLacksSpace lets each call of the model's workload fail once for lack of space. Only
// appends may be refused, and a power failure afterwards must lose nothing that was synced.
func TestEveryCallLacksSpace(t *testing.T) {
	t.Parallel()
	waits := 0
	for n := 1; n < 120; n += few(1, 3) {
		config := smallSegments()
		config.FlushMessages, config.RetentionBytes, config.Preallocate = 3, 3000, n%3 == 0
		w := newWorld(t, uint64(n%5), config)
		must(t, w.open())
		var patient *Dir // the model opens the directory again from time to time
		w.fsys.SetFault(memfs.FailNth(n, []error{syscall.ENOSPC, syscall.EDQUOT}[n%2], func(op memfs.Op) bool {
			sync := op.Kind == memfs.OpSync || op.Kind == memfs.OpSyncDir || op.Kind == memfs.OpSyncAll
			return w.dir == patient && !patient.space.Closed() && op.Kind.Changes() && !sync && !strings.Contains(op.Name, disk.ReserveFile)
		}))
		var err error
		for i := 0; err == nil && i < 25; i++ {
			patient = w.dir
			patient.o.Files.SetSpaceWait(func(string, error, int) bool { waits++; return true })
			err = w.step()
			w.dir.Space().Check()
		}
		if (err != nil && !errors.Is(err, ErrFull)) || w.dir.Err() != nil {
			t.Fatalf("call %d: %v; directory: %v", n, err, w.dir.Err())
		}
		w.fsys = w.fsys.Crash(rand.New(rand.NewPCG(uint64(n), 0)))
		must(t, w.open())
		must(t, w.verify(true))
	}
	if waits == 0 {
		t.Error("no write has waited")
	}
}

// TestNoCleanMarkWithoutSpace stops a directory whose reserve file is gone.
func TestNoCleanMarkWithoutSpace(t *testing.T) {
	for free := int64(0); ; free += 7 {
		s := newSmallDisk(t, DefaultConfig())
		_, err := s.append(s.log, recordtest.Batch(t, recordtest.Sequenced(7, 0), 1000, "x"), record.Client)
		must(t, err, s.fsys.Remove("d/"+disk.ReserveFile))
		s.leave(free)
		err = s.dir.Close(1)
		s.leave(1 << 20)
		s.reopen(DefaultConfig())
		if clean, _ := s.dir.Clean(); clean != (err == nil) || s.log.EndOffset() != 1 || len(s.log.Producers()) != 1 {
			t.Fatalf("%d free bytes: %v; clean %v, end %d, producers %v", free, err, clean, s.log.EndOffset(), s.log.Producers())
		}
		if err == nil {
			return
		}
	}
}

// TestTornTailWithoutSpace starts after a power failure, and must keep the bytes that it cuts off.
func TestTornTailWithoutSpace(t *testing.T) {
	f := func(size int, free int64, opens bool) {
		t.Helper()
		s := newSmallDisk(t, DefaultConfig())
		for range 2 {
			_, err := plain(s.log, size)
			must(t, err)
		}
		must(t, s.dir.Abandon(), s.fsys.FlipBit("d/f-0/"+logfile.SegmentName(0, logfile.LogSuffix), 800))
		s.leave(free)
		s.open()
		l, _, err := s.dir.Open(logfile.PartitionDir{Name: "f-0", Partition: faultPartition}, DefaultConfig(), time.UnixMilli(0))
		if (err == nil) != opens || (opens && !l.MayHaveSavedRecords()) || s.dir.Err() != nil {
			t.Errorf("batches of %d bytes, %d free: %v; directory: %v", size, free, err, s.dir.Err())
		}
	}
	f(1000, 0, true)
	f(6000, 0, false)
	f(6000, testReserve/2, false)
	f(6000, testReserve-1, true)
}

func TestSyncWithoutSpaceFailsTheDirectory(t *testing.T) {
	s := newSmallDisk(t, DefaultConfig())
	_, err := plain(s.log, 10)
	must(t, err)
	s.fsys.SetFault(memfs.FailNth(1, syscall.ENOSPC, func(op memfs.Op) bool { return op.Kind == memfs.OpSync }))
	if err := s.log.Flush(1); !errors.Is(err, ErrFailed) || s.dir.Err() == nil {
		t.Errorf("flush: %v; directory: %v", err, s.dir.Err())
	}
}

// TestQuotaKeepsTheDirectoryFull has a disk that reports free space, but refuses to give it.
func TestQuotaKeepsTheDirectoryFull(t *testing.T) {
	s := newSmallDisk(t, DefaultConfig())
	s.fsys.SetFault(func(op memfs.Op) error {
		if op.Kind == memfs.OpWrite || op.Kind == memfs.OpAllocate {
			return syscall.EDQUOT
		}
		return nil
	})
	_, err := plain(s.log, 10)
	s.dir.Space().Check()
	s.refused("append", err)
	s.fsys.SetFault(nil)
	if r := s.dir.Space().Check(); r.Full || r.Resumes != 1 || r.Refused != 1 {
		t.Errorf("without the quota: %+v", r)
	}
}

// TestLargeFilesSpareTheReserve watches the free space while a log is cleaned and moved.
func TestLargeFilesSpareTheReserve(t *testing.T) {
	c := DefaultConfig()
	c.Compact, c.Delete = true, false
	s := newSmallDisk(t, c)
	for i := range 200 {
		b := record.NewBuilder(recordtest.Plain())
		b.Append(1000, []byte{byte(i % 20)}, make([]byte, 1000))
		batch, err := b.Build()
		must(t, err)
		_, err = s.append(s.log, batch, record.Client)
		must(t, err)
	}
	s.log.SetHighWatermark(200)
	_, err := s.log.Seal(time.UnixMilli(1000))
	must(t, err)

	target := newSmallDisk(t, c)
	future, err := target.dir.CreateFuture(kafka.TopicPartition{Topic: "moves"}, kafka.TopicID{1}, [16]byte{1}, c, time.UnixMilli(0))
	must(t, err)
	target.leave(testReserve + 100_000)
	for done := false; !done && err == nil; {
		_, done, _, err = CopyTo(future).CopyFrom(s.log, 10_000, nil, time.UnixMilli(1000))
	}
	if r := target.dir.Space().Check(); !errors.Is(err, ErrFull) || r.Full {
		t.Errorf("move: %v; %+v", err, r)
	}

	// The cleaned segment has 21 KB.
	for _, c := range []struct {
		free         int64
		cleans, full bool
	}{{testReserve + 18_000, false, false}, {testReserve/2 + 18_000, false, true}, {testReserve - 1, true, true}} {
		s.leave(c.free)
		_, err := clean(t, s.log, time.UnixMilli(2000), nil)
		if r := s.dir.Space().Usage(); (err == nil) != c.cleans || (err != nil && !vfs.NoSpace(err)) || r.Full != c.full || r.Held != testReserve/2 || s.dir.Err() != nil {
			t.Errorf("clean with %d free bytes: %v; %+v", c.free, err, r)
		}
	}
}

// TestReserveFileOnACrowdedDisk has a disk without free space for the whole file.
func TestReserveFileOnACrowdedDisk(t *testing.T) {
	s := newSmallDisk(t, DefaultConfig())
	replaceSpace(s.dir, s.fsys, 8<<20)
	s.leave(1<<20 - testReserve/2)
	for range 3 {
		if r := s.dir.Space().Check(); r.Held != 512<<10 || r.Free != 512<<10 {
			t.Errorf("%+v", r)
		}
	}
}

func TestProbeLeavesReserveFile(t *testing.T) {
	s := newSmallDisk(t, DefaultConfig())
	held := s.dir.Space().Usage().Held
	s.leave(0)
	if err := s.dir.Space().Probe(); !vfs.NoSpace(err) || held == 0 || s.dir.Space().Usage().Held != held {
		t.Errorf("%v; the file had %d bytes, and has %d", err, held, s.dir.Space().Usage().Held)
	}
}

// sizeless is a disk that reports no size, as some with FUSE do.
type sizeless struct{ vfs.FS }

func (sizeless) Space(string) (total, free int64, err error) { return 0, 0, nil }

func TestDiskWithoutSizeIsNotFull(t *testing.T) {
	fsys := memfs.New()
	d, l := faultLog(t, fsys, DefaultConfig())
	write(t, l, 30, 100_000)
	must(t, d.Abandon())
	must(t, fsys.FlipBit(l.path+"/"+logfile.SegmentName(0, logfile.LogSuffix), 8*1_550_000))
	d, err := OpenDir("d", Options{FS: sizeless{fsys}, Files: NewFiles(fsys, 8)})
	must(t, err)
	l, _, err = d.Open(faultDir, DefaultConfig(), time.UnixMilli(0)) // it keeps the damaged tail
	must(t, err)
	_, err = l.SaveTail(0)
	must(t, err)
	if d.Space().Free() <= 0 {
		t.Error("a repair would find no free space")
	}
}
