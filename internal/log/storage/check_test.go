package storage

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/readloop"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/quota/admission"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// describesSegments reports whether a file stays although its name ends like that of a deleted one.
func describesSegments(name string) bool {
	return name == logfile.SegmentListFile || name == logfile.BorderFile || name == logfile.DeletionsFile || strings.HasSuffix(name, logfile.HeaderIndexSuffix)
}

// sample is a small log of two segments, and the batches that it has.
type sample struct {
	fsys    *memfs.FS
	config  Config
	batches []sampleBatch
	end     kafka.Offset
}

type sampleBatch struct {
	record.Batch
	file string
	pos  int
}

// newSample writes batches with these first offsets, of two records each. The leader epoch rises
// with every third one, and the fifth begins the second segment. The log is still open.
func newSample(t *testing.T, firsts ...kafka.Offset) (*sample, *Log) {
	s, l := newUnsyncedSample(t, firsts...)
	must(t, l.Flush(l.EndOffset()), l.dir.Checkpoints().WriteRecoveryPoints(), s.fsys.SyncDir("."))
	return s, l
}

func newUnsyncedSample(t *testing.T, firsts ...kafka.Offset) (*sample, *Log) {
	s := &sample{fsys: memfs.New(), config: DefaultConfig()}
	s.config.IndexIntervalBytes = 100
	s.config.Compact = firsts[len(firsts)-1] > 2*kafka.Offset(len(firsts))
	_, l := faultLog(t, s.fsys, s.config)
	for i, first := range firsts {
		if i == 4 {
			_, err := l.Seal(time.UnixMilli(1000))
			must(t, err)
		}
		copyAt(t, l, first, kafka.LeaderEpoch(4+i/3), 2)
	}
	l.SetHighWatermark(l.EndOffset())
	s.note(t, l)
	return s, l
}

func (s *sample) note(t *testing.T, l *Log) {
	s.batches, s.end = nil, l.EndOffset()
	for _, seg := range l.view.Load().segments {
		content, err := s.fsys.ReadFile(seg.File.Path(), 1<<20)
		must(t, err)
		for b, rest, _ := record.Next(content); b != nil; b, rest, _ = record.Next(rest) {
			s.batches = append(s.batches, sampleBatch{b, seg.File.Path(), len(content) - len(rest) - len(b)})
		}
	}
}

// consume reads like a consumer that begins at an offset, until the end or an error. It fails the
// test for a wrong batch, and for one that is left out. It returns the number of the first batch
// that it didn't get.
func (s *sample) consume(t *testing.T, what string, l *Log, offset kafka.Offset) (next int, err error) {
	t.Helper()
	next = slices.IndexFunc(s.batches, func(b sampleBatch) bool { return b.LastOffset() >= offset })
	for offset < s.end {
		slice, err := l.Read(offset, 200, true, s.end)
		got := make([]byte, slice.Len())
		if err == nil && len(got) > 0 {
			err = segment.ReadFull(&slice, got, 0)
		}
		slice.Release()
		if err != nil {
			return next, err
		}
		if len(got) == 0 {
			t.Fatalf("%s: a consumer gets neither records nor an error at offset %d", what, offset)
		}
		for b, rest, _ := record.Next(got); b != nil; b, rest, _ = record.Next(rest) {
			if !bytes.Equal(b, s.batches[next].Batch) {
				t.Fatalf("%s: a consumer gets offset %d in epoch %d instead of batch %d, or other bytes", what, b.BaseOffset(), b.PartitionLeaderEpoch(), next)
			}
			next, offset = next+1, b.NextOffset()
		}
	}
	return next, nil
}

// consumeAround starts a consumer at each end of each batch. One batch is damaged. Once that is
// known, they must get all others that they can reach.
func (s *sample) consumeAround(t *testing.T, what string, l *Log, damaged int, known bool) {
	t.Helper()
	for i, b := range s.batches {
		for _, offset := range []kafka.Offset{b.BaseOffset(), b.LastOffset()} {
			want := len(s.batches)
			if i <= damaged {
				want = damaged
			}
			if next, err := s.consume(t, what, l, offset); logfile.UnlessCorrupt(err) != nil || (known && next != want) {
				t.Fatalf("%s: a consumer from offset %d stops at batch %d instead of %d: %v; damage %+v", what, offset, next, want, err, l.Damage())
			}
		}
	}
}

var (
	plainOffsets = []kafka.Offset{0, 2, 4, 6, 8, 10, 12, 14}
	// Most batches can move by one bit without touching a neighbor.
	compactedOffsets = []kafka.Offset{8, 10, 40, 74, 100, 132, 134, 200}
)

// TestEveryBitFlips flips each bit of a log in turn. No consumer gets a wrong record or misses one.
// The scan that the consumers ask for finds exactly the damaged batch.
func TestEveryBitFlips(t *testing.T) {
	whens := map[string]func(t *testing.T, s *sample, l *Log, flip func()) *Log{
		"running": func(_ *testing.T, _ *sample, l *Log, flip func()) *Log { flip(); return l },
		"stopped": func(t *testing.T, s *sample, l *Log, flip func()) *Log {
			must(t, l.dir.Close(1))
			flip()
			return s.start(t)
		},
		"power failure": func(t *testing.T, s *sample, l *Log, flip func()) *Log {
			s.fsys = s.fsys.Crash(rand.New(rand.NewPCG(1, 2)))
			flip()
			return s.start(t)
		},
	}
	for name, firsts := range map[string][]kafka.Offset{"plain": plainOffsets, "compacted": compactedOffsets} {
		for when, happen := range whens {
			t.Run(name+"/"+when, func(t *testing.T) {
				t.Parallel()
				first, _ := newSample(t, firsts...)
				for damaged, b := range first.batches {
					for bit := range 8 * len(b.Batch) {
						if inHeader := bit < 8*27; !inHeader && testing.Short() && bit%8 != 0 {
							continue
						}
						what := fmt.Sprintf("bit %d of byte %d of batch %d", bit%8, bit/8, damaged)
						s, l := newSample(t, firsts...)
						l = happen(t, s, l, func() { must(t, s.fsys.FlipBit(b.file, int64(8*b.pos+bit))) })
						if tornEnd := l.EndOffset() < s.end; tornEnd && l.Incomplete() && damaged == len(s.batches)-1 {
							continue // it is fetched again
						}
						s.consumeAround(t, what, l, damaged, false)
						l.Health().CheckSuspectsNow()
						s.consumeAround(t, what, l, damaged, true)
					}
				}
			})
		}
	}
}

// TestOffsetFlipsBesideDamage damages one batch, and moves another. The damage hides where the
// batches after it begin, but in a log without gaps, their neighbors show which one has moved.
func TestOffsetFlipsBesideDamage(t *testing.T) {
	firsts := []kafka.Offset{2, 4, 6, 8, 10, 12, 14, 16}
	for damaged := range firsts {
		for moved := range firsts {
			for bit := range 5 {
				what := fmt.Sprintf("damage in batch %d, and bit %d of the offset of batch %d", damaged, bit, moved)
				s, l := newUnsyncedSample(t, firsts...)
				must(t, l.dir.Close(1))
				d, m := s.batches[damaged], s.batches[moved]
				must(t, s.fsys.FlipBit(d.file, int64(8*(d.pos+len(d.Batch)-1))), s.fsys.FlipBit(m.file, int64(8*(m.pos+7)+bit)))
				l = s.start(t)
				for from := kafka.Offset(0); from >= 0; {
					from, _ = l.Health().CheckSegment(from, time.Time{}, func(int) error { return nil })
				}
				hasMoved := func(d segment.Damage) bool { return d.File == m.file && d.From <= int64(m.pos) && int64(m.pos) < d.To }
				if isGone := l.EndOffset() <= m.BaseOffset(); !isGone && !slices.ContainsFunc(l.Damage(), hasMoved) {
					t.Errorf("%s: the moved batch counts as intact; damage %+v", what, l.Damage())
				}
			}
		}
	}
}

// TestOffsetFlipsAfterSyncedDamage damages a synced batch of a killed log, and moves a later one.
// The log's end is unknown, so that can't confirm the last batch.
func TestOffsetFlipsAfterSyncedDamage(t *testing.T) {
	for synced := 5; synced < len(plainOffsets); synced++ {
		for moved := synced; moved < len(plainOffsets); moved++ {
			for bit := range 12 {
				s, l := newSample(t, plainOffsets[:synced]...)
				for i := synced; i < len(plainOffsets); i++ {
					copyAt(t, l, plainOffsets[i], kafka.LeaderEpoch(4+i/3), 2)
				}
				s.note(t, l)
				s.fsys = s.fsys.Restart()
				s.flip(t, synced-1, len(s.batches[synced-1].Batch)-1, 0)
				s.flip(t, moved, 7-bit/8, bit%8)
				l = s.start(t)
				l.Health().CheckSuspectsNow()
				s.wantOnlyWritten(t, fmt.Sprintf("%d synced batches, and bit %d of the offset of batch %d", synced, bit, moved), l)
			}
		}
	}
}

// The last batch moves down, into the offsets that the damaged one's header claims.
func TestLastBatchMovesAcrossRecoveryPoint(t *testing.T) {
	s, l := newSample(t, 1, 3, 5, 7, 9)
	copyAt(t, l, 11, 5, 2)
	s.note(t, l)
	s.fsys = s.fsys.Restart()
	s.flip(t, 4, len(s.batches[4].Batch)-1, 0)
	s.flip(t, 5, 7, 0) // from 11 to 10
	s.wantOnlyWritten(t, "after the start", s.start(t))
}

// wantOnlyWritten reads at each offset. A read may fail, but must not return another batch.
func (s *sample) wantOnlyWritten(t *testing.T, what string, l *Log) {
	t.Helper()
	for offset := range l.EndOffset() {
		slice, err := l.Read(offset, 1, true, l.EndOffset())
		got := make(record.Batch, slice.Len())
		if err == nil && len(got) > 0 {
			err = segment.ReadFull(&slice, got, 0)
		}
		slice.Release()
		isWritten := slices.ContainsFunc(s.batches, func(b sampleBatch) bool { return bytes.Equal(b.Batch, got) })
		if err == nil && len(got) > 0 && !isWritten {
			t.Errorf("%s: a consumer gets a batch at offset %d that wasn't written there", what, got.BaseOffset())
			return
		}
	}
}

func (s *sample) start(t *testing.T) *Log {
	t.Helper()
	_, l, err := startLogs(s.fsys, s.config)
	must(t, err)
	return l
}

func (s *sample) wantWhole(t *testing.T, what string, l *Log) {
	t.Helper()
	for from := kafka.Offset(0); from >= 0; {
		var err error
		from, err = l.Health().CheckSegment(from, time.Time{}, func(int) error { return nil })
		must(t, err)
	}
	if next, err := s.consume(t, what, l, 0); err != nil || next != len(s.batches) || l.Damage() != nil {
		t.Fatalf("%s: a consumer stops at batch %d: %v; damage %+v", what, next, err, l.Damage())
	}
}

// wantGuarded moves the third batch within its gap, which only a header index can show.
func (s *sample) wantGuarded(t *testing.T, what string, l *Log) {
	t.Helper()
	must(t, s.fsys.FlipBit(s.batches[2].file, int64(8*(s.batches[2].pos+7))))
	if next, err := s.consume(t, what, l, 0); err == nil || next != 2 {
		t.Fatalf("%s: a consumer stops at batch %d: %v", what, next, err)
	}
}

const firstHeaders = "d/f-0/00000000000000000000" + logfile.HeaderIndexSuffix

// A damaged header index never makes an intact batch count as damaged, and the scan replaces it.
func TestEveryBitOfHeaderIndexFlips(t *testing.T) {
	for bit := range int64(8 * 3 * logfile.HeaderEntrySize) {
		s, l := newSample(t, compactedOffsets...)
		must(t, s.fsys.FlipBit(firstHeaders, bit))
		what := fmt.Sprint("bit ", bit)
		if _, err := s.consume(t, what, l, 0); err != nil {
			t.Fatalf("%s: %v", what, err)
		}
		s.wantWhole(t, what, l)
		s.wantGuarded(t, what, l)
	}
}

// A flipped epoch reaches no consumer if a second fault takes the header index.
func TestEpochFlipsBesideHeaderIndex(t *testing.T) {
	f := func(fault string, batches int, harm func(*sample, *Log) *Log) {
		t.Helper()
		for damaged := range batches {
			for bit := range 32 {
				what := fmt.Sprintf("%s, and bit %d of the epoch of batch %d", fault, bit, damaged)
				s, l := newSample(t, plainOffsets...)
				l = harm(s, l)
				b := s.batches[damaged]
				must(t, s.fsys.FlipBit(b.file, int64(8*(b.pos+12)+bit)))
				s.consumeAround(t, what, l, damaged, false)
				l.Health().CheckSuspectsNow()
				s.consumeAround(t, what, l, damaged, true)
			}
		}
	}
	f("no indexes", len(plainOffsets), func(_ *sample, l *Log) *Log { return dropHeaders(t, l) })
	f("damaged entries", 4, func(s *sample, l *Log) *Log {
		must(t, l.dir.Close(1))
		edit(t, s.fsys, firstHeaders, func(entries []byte) []byte { return make([]byte, len(entries)) })
		return s.start(t)
	})
}

// dropHeaders does what a full disk can do.
func dropHeaders(t *testing.T, l *Log) *Log {
	for _, s := range l.view.Load().segments {
		must(t, s.DropHeaders())
	}
	return l
}

// A restored log can have a single batch in an epoch that its history has dropped. A consumer gets
// it once the repair has ended the doubt, whatever has happened to the header index.
func TestFallenEpochStaysReadable(t *testing.T) {
	epochs := []kafka.LeaderEpoch{4, 1000, 5, 5, 5}
	f := func(what string, intact int, harm func(*sample, *Log) *Log) {
		t.Helper()
		s := &sample{fsys: memfs.New(), config: DefaultConfig()}
		_, l := faultLog(t, s.fsys, s.config)
		for i, epoch := range epochs {
			copyAt(t, l, kafka.Offset(2*i), epoch, 2)
		}
		l.SetHighWatermark(l.EndOffset())
		s.note(t, l)
		l = harm(s, l)
		_, _ = s.consume(t, what, l, 0) // it may ask for the scan
		l.Health().CheckSuspectsNow()
		if ds := l.Damage(); ds != nil && ds[0].Doubt != (segment.Doubt{}) {
			must(t, l.Health().TrustEpochs(ds[0], time.UnixMilli(1000), func(int) error { return nil }))
		}
		dropHeaders(t, l) // there may be no space for a new one
		if next, err := s.consume(t, what, l, 0); next != intact {
			t.Errorf("%s: a consumer stops at batch %d, want %d: %v", what, next, intact, err)
		}
	}
	seal := func(l *Log) *Log {
		_, err := l.Seal(time.UnixMilli(1000))
		must(t, err)
		return l
	}
	f("an active segment", 5, func(_ *sample, l *Log) *Log { return dropHeaders(t, l) })
	f("a closed segment", 5, func(_ *sample, l *Log) *Log { return dropHeaders(t, seal(l)) })
	f("a damaged entry", 5, func(s *sample, l *Log) *Log {
		must(t, l.dir.Close(1), s.fsys.FlipBit(firstHeaders, 8*logfile.HeaderEntrySize))
		return s.start(t)
	})
	damage := func(batch int) func(*sample, *Log) *Log {
		return func(s *sample, l *Log) *Log {
			b := s.batches[batch]
			must(t, s.fsys.FlipBit(b.file, int64(8*(b.pos+len(b.Batch)-1))))
			return dropHeaders(t, seal(l))
		}
	}
	f("other damage", 3, damage(3))
	f("a later epoch that has flipped", 5, func(s *sample, l *Log) *Log {
		b := s.batches[3]
		must(t, s.fsys.FlipBit(b.file, int64(8*(b.pos+12))))
		s.note(t, l)
		return dropHeaders(t, seal(l))
	})
	epochs[2] = 1000
	f("damage in its only neighbor", 2, damage(2))
}

// The header indexes of other batches are never trusted, and the scan replaces them.
func TestStaleHeaderIndex(t *testing.T) {
	f := func(what string, other ...kafka.Offset) {
		t.Helper()
		old, _ := newSample(t, other...)
		s, l := newSample(t, compactedOffsets...)
		stale, err := old.fsys.ReadFile(firstHeaders, 1<<20)
		must(t, err, l.dir.Close(1))
		edit(t, s.fsys, firstHeaders, func([]byte) []byte { return stale })
		l = s.start(t)
		s.wantWhole(t, what, l)
		s.wantGuarded(t, what, l)
	}
	f("from before the gaps", 8, 10, 12, 14, 16)
	f("with other gaps", 8, 20, 22, 30, 32)
	f("with other offsets", 0, 2, 4, 6, 8)
}

// Kafka and older releases remove the header indexes. The scan makes them again.
func TestScanAddsHeaderIndex(t *testing.T) {
	s, l := newSample(t, compactedOffsets...)
	must(t, l.dir.Close(1), s.fsys.Remove(firstHeaders))
	l = s.start(t)
	s.wantWhole(t, "adopted", l)
	s.wantGuarded(t, "adopted", l)
}

// Without a header index, the neighbors still show every flipped offset of a log without gaps.
func TestFlippedOffsetWithoutHeaderIndex(t *testing.T) {
	for damaged := range plainOffsets {
		for bit := range 64 {
			s, l := newSample(t, plainOffsets...)
			must(t, l.dir.Close(1))
			for name := range contents(t, s.fsys, "d/f-0") {
				if describesSegments(name) {
					must(t, s.fsys.Remove("d/f-0/"+name))
				}
			}
			b := s.batches[damaged]
			must(t, s.fsys.FlipBit(b.file, int64(8*b.pos+bit)))
			s.consumeAround(t, fmt.Sprintf("bit %d of batch %d", bit, damaged), s.start(t), damaged, false)
		}
	}
}

// A follower gets the same batches again after a truncation, in another epoch and at other offsets.
func TestHeaderIndexFollowsTruncation(t *testing.T) {
	for _, crash := range []bool{false, true} {
		s, l := newSample(t, compactedOffsets...)
		must(t, l.TruncateTo(40, time.UnixMilli(0)))
		for _, first := range []kafka.Offset{44, 60, 62} {
			copyAt(t, l, first, 9, 2)
		}
		must(t, l.Flush(l.EndOffset()), l.dir.Checkpoints().WriteRecoveryPoints())
		s.note(t, l)
		if crash {
			s.fsys = s.fsys.Crash(rand.New(rand.NewPCG(1, 2)))
			l = s.start(t)
		}
		s.wantWhole(t, "truncated", l)
		s.wantGuarded(t, "truncated", l)
	}
}

// The header index is optional, so a log goes on if it can't be written.
func TestHeaderIndexWithoutSpace(t *testing.T) {
	s, l := newSample(t, compactedOffsets...)
	s.fsys.SetFault(func(op memfs.Op) error {
		if op.Kind == memfs.OpWrite && strings.HasSuffix(op.Name, logfile.HeaderIndexSuffix) {
			return vfs.ErrNoSpace
		}
		return nil
	})
	copyAt(t, l, 300, 9, 2)
	s.fsys.SetFault(nil)
	s.note(t, l)
	s.wantWhole(t, "without space", l)
}

// pageCache has all pages, unless it was emptied.
type pageCache struct {
	mu      sync.Mutex
	emptied bool
}

func (c *pageCache) set(emptied bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.emptied = emptied
}

func (c *pageCache) Has(vfs.File, int64, int64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.emptied
}

func (c *pageCache) Load(vfs.File, int64, int64) error { c.set(false); return nil }

// scheduledLog is faultLog with the scheduler of a real node. cache may be nil.
func scheduledLog(t *testing.T, fsys vfs.FS, cache vfs.PageCache) *Log {
	reads := readloop.New(admission.NewGates([]string{"d"}, 1, time.Now).Dir("d"), cache)
	must(t, fsys.MkdirAll("d"))
	d, err := OpenDir("d", Options{FS: fsys, Files: NewFiles(fsys, 64), ProducerExpiration: time.Hour, Reads: reads})
	must(t, err, d.Begin())
	reads.Start()
	l, err := d.Create(faultPartition, kafka.TopicID{1}, DefaultConfig(), time.UnixMilli(0))
	must(t, err)
	return l
}

// Bytes go unchecked only while they are known to have stayed in memory.
func TestResidentBytes(t *testing.T) {
	read := func(l *Log) (Slice, error) { return l.Read(0, 1<<20, true, l.EndOffset()) }
	f := func(name string, before, whileSending func(*pageCache)) {
		synctest.Test(t, func(t *testing.T) {
			fsys, cache := memfs.New(), new(pageCache)
			l := scheduledLog(t, fsys, cache)
			l.files.SetRecentBytes(1 << 20) // so that no lookup reads the file
			write(t, l, 1, 1000)
			must(t, fsys.FlipBit(firstSegment, 8*(l.Size()-2)))
			before(cache)
			s, err := read(l)
			defer s.Release()
			if err == nil {
				whileSending(cache)
				err = s.Load(0, s.Len())
			}
			_, found := errors.AsType[*logfile.CorruptError](err)
			if want := name != "just written"; found != want || want != (len(l.dir.repairQueue.suspects(l)) == 1) {
				t.Errorf("%s: got %v", name, err)
			}
		})
	}
	nothing := func(*pageCache) {}
	wait := func(*pageCache) { time.Sleep(1001 * time.Millisecond) }
	drop := func(c *pageCache) { c.set(true) }
	f("just written", nothing, nothing)
	f("cached, but perhaps by another program", wait, nothing)
	f("dropped at once", drop, nothing)
	f("dropped while it is sent", nothing, drop)
	f("sent slowly", nothing, wait)
}

// A lookup makes the kernel read the pages around it, so it ends the trust in them.
func TestLookupBringsPagesBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fsys, cache := memfs.New(), new(pageCache)
		l := scheduledLog(t, fsys, cache)
		write(t, l, 1, 1000)
		must(t, fsys.FlipBit(firstSegment, 8*(l.Size()-2)))
		cache.set(true)
		fsys.SetFault(func(op memfs.Op) error {
			if op.Kind == memfs.OpRead {
				cache.set(false)
			}
			return nil
		})
		if s, err := l.Read(0, 1<<20, true, l.EndOffset()); err == nil {
			t.Errorf("a reader gets %d bytes", s.Len())
		}
	})
}

// Readers of one range share one check, also while it is under way.
func TestConcurrentReadersShareCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fsys := &slowFS{FS: memfs.New()}
		l := scheduledLog(t, fsys, nil)
		write(t, l, 500, 1000)
		time.Sleep(time.Minute)
		var readers sync.WaitGroup
		for range 10 {
			readers.Go(func() {
				s, err := l.Read(0, 1<<20, true, l.EndOffset())
				if err != nil || int64(s.Len()) != l.Size() {
					t.Errorf("%d bytes, %v", s.Len(), err)
				}
				s.Release()
			})
		}
		readers.Wait()
		if fsys.checked != l.Size() {
			t.Errorf("%d bytes were read to check %d", fsys.checked, l.Size())
		}
	})
}

// slowFS counts the bytes of the reads that are no lookups, and makes each take a moment.
type slowFS struct {
	vfs.FS
	mu      sync.Mutex
	checked int64
}

func (s *slowFS) Create(name string) (vfs.File, error) {
	f, err := s.FS.Create(name)
	return slowFile{f, s}, err
}

type slowFile struct {
	vfs.File
	fs *slowFS
}

func (f slowFile) ReadAt(p []byte, off int64) (int, error) {
	if len(p) > 4096 {
		time.Sleep(time.Millisecond)
		f.fs.mu.Lock()
		defer f.fs.mu.Unlock()
		f.fs.checked += int64(len(p))
	}
	return f.File.ReadAt(p, off)
}

// A reader that takes a few batches of a large slice pays only for those, and stops before damage.
func TestBrowse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := memfs.New()
		fsys := &slowFS{FS: disk}
		l := scheduledLog(t, fsys, nil)
		const batches = 20_000
		write(t, l, batches, 1000)
		time.Sleep(time.Minute)
		must(t, disk.FlipBit(firstSegment, 8*(l.Size()/2+7)))
		browse := func(wanted int) (got int) {
			s, err := l.Browse(0, 50<<20, true, l.EndOffset())
			defer s.Release()
			must(t, err, s.Headers(func(record.Batch, int) bool { got++; return got < wanted }))
			return got
		}
		if got := browse(10); got != 10 || fsys.checked > 2*browseStep {
			t.Errorf("%d bytes of %d were checked for %d batches", fsys.checked, l.Size(), got)
		}
		if got := browse(batches); got != batches/2 {
			t.Errorf("a reader gets %d batches, but %d lie before the damage", got, batches/2)
		}
	})
}

// badSectorFS can't read one sector of its segments.
type badSectorFS struct {
	vfs.FS
	sector *int64 // its position, or 0
}

type badSectorFile struct {
	vfs.File
	sector *int64
}

func (s badSectorFS) Create(name string) (vfs.File, error) {
	f, err := s.FS.Create(name)
	return badSectorFile{f, s.sector}, err
}

func (s badSectorFS) Open(name string, mode vfs.Mode) (vfs.File, error) {
	f, err := s.FS.Open(name, mode)
	return badSectorFile{f, s.sector}, err
}

func (f badSectorFile) ReadAt(p []byte, off int64) (int, error) {
	at := *f.sector
	if at > 0 && strings.HasSuffix(f.Name(), logfile.LogSuffix) && off < at+4096 && at < off+int64(len(p)) {
		return 0, vfs.ErrUnreadable
	}
	return f.File.ReadAt(p, off)
}

// A sector that the disk can't read is damage, and no reason to give up the directory.
func TestReadBeforeBadSector(t *testing.T) {
	fsys := badSectorFS{memfs.New(), new(int64)}
	l, err := newDir(t, fsys).Create(faultPartition, kafka.TopicID{1}, DefaultConfig(), time.UnixMilli(0))
	must(t, err)
	for i := range kafka.Offset(100) {
		copyAt(t, l, 100*i, 1, 100)
	}
	size := l.Size() / 100
	*fsys.sector = 10 * 4096
	intact := *fsys.sector / size
	for range 2 { // before and after the scan
		for _, from := range []int64{0, intact - 1, intact} {
			var batches int64
			s, err := l.Browse(100*from, 1<<20, true, l.EndOffset())
			if err == nil {
				err = s.Headers(func(record.Batch, int) bool { batches++; return true })
			}
			s.Release()
			if batches != intact-from || (err != nil) != (from == intact) || l.dir.Err() != nil {
				t.Fatalf("%d batches from batch %d: %v; the directory has %v", batches, from, err, l.dir.Err())
			}
		}
		l.Health().CheckSuspectsNow()
	}
}

// The records of a cut may be appended again, so a wrong offset must not get into its file.
func TestCutSavesNoFlippedOffset(t *testing.T) {
	s, l := newSample(t, compactedOffsets...)
	must(t, s.fsys.FlipBit(s.batches[2].file, int64(8*(s.batches[2].pos+7))))
	if name, err := (CutFiles{Log: l, Epoch: 7}).Save(8); !isDamagedSegment(err) {
		t.Errorf("saved %s: %v", name, err)
	}
}

// After a kill, most acknowledged records lie above the recovery point. If one has a flipped offset
// or epoch, the log ends before it. A durable log then takes the rest from the journal.
func TestFlippedHeaderAboveRecoveryPoint(t *testing.T) {
	t.Parallel()
	const epochEnd = 16
	for _, firsts := range [][]kafka.Offset{plainOffsets, compactedOffsets} {
		for damaged := range firsts {
			for bit := range 8 * epochEnd {
				s, _ := newUnsyncedSample(t, firsts...)
				s.fsys = s.fsys.Restart()
				b := s.batches[damaged]
				must(t, s.fsys.FlipBit(b.file, int64(8*b.pos+bit)))
				l := s.start(t)
				what := fmt.Sprintf("bit %d of byte %d of batch %d of %v", bit%8, bit/8, damaged, firsts)
				s.end = l.EndOffset()
				if next, err := s.consume(t, what, l, 0); err != nil || next < damaged {
					t.Fatalf("%s: a consumer stops at batch %d: %v", what, next, err)
				}
			}
		}
	}
}

// A power failure can keep a batch and lose its entry. That is no reason to end the log.
func TestUnsyncedEntriesAreLost(t *testing.T) {
	for entries := range 4 {
		s, _ := newUnsyncedSample(t, compactedOffsets...)
		s.fsys = s.fsys.Restart()
		edit(t, s.fsys, firstHeaders, func(b []byte) []byte { return b[:min(len(b), entries*logfile.HeaderEntrySize)] })
		must(t, logfile.UnlessNotExist(s.fsys.Remove("d/"+BootFile)))
		l := s.start(t)
		s.wantWhole(t, fmt.Sprint(entries, " entries"), l)
		s.wantGuarded(t, fmt.Sprint(entries, " entries"), l)
	}
}

// The first start after a power failure notes the new boot, and may end before it recovers a log.
func TestLostEntryAfterSecondStart(t *testing.T) {
	s, _ := newUnsyncedSample(t, plainOffsets...)
	s.fsys = s.fsys.Restart()
	edit(t, s.fsys, strings.Replace(firstHeaders, "0.", "8.", 1), func(b []byte) []byte { return b[:logfile.HeaderEntrySize] })
	s.wantWhole(t, "the last epoch has no entry", s.start(t))
}
