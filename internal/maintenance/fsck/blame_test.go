package fsck

import (
	"encoding/binary"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/border"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/record"
)

const (
	txnDir     = adviceDir + "/txn-0"
	txnFirst   = txnDir + "/00000000000000000000"
	txnSegment = txnDir + "/00000000000000000005"
)

func newPatient(t *testing.T) *patient {
	return &patient{t: t, fs: unpack(t, adviceArchive, adviceDir), dirs: []string{adviceDir}, id: kafka.NoBroker}
}

// blames verifies that exactly these files have errors.
func (p *patient) blames(want ...string) *Report {
	p.t.Helper()
	r := p.check()
	var got []string
	for _, f := range r.Findings {
		if f.Severity == Error {
			got = append(got, f.File)
		}
	}
	slices.Sort(got)
	if !slices.Equal(slices.Compact(got), want) {
		p.t.Errorf("want errors in %q:\n%s", want, textOf(r, Warning))
	}
	return r
}

// positionOf returns where the batch with an offset begins in a segment.
func positionOf(segment []byte, offset kafka.Offset) int {
	pos := 0
	for record.Batch(segment[pos:]).LastOffset() < offset {
		pos += record.Batch(segment[pos:]).Size()
	}
	return pos
}

// dropBatch removes the batch with an offset from a segment, as compaction does.
func (p *patient) dropBatch(segment string, offset kafka.Offset) {
	p.edit(segment+".log", func(b []byte) []byte {
		pos := positionOf(b, offset)
		return slices.Delete(b, pos, pos+record.Batch(b[pos:]).Size())
	})
	p.put(segment+".index", "")
	p.put(segment+".timeindex", "")
}

func TestEntriesOfTransactionIndex(t *testing.T) {
	const index = txnSegment + ".txnindex"
	p := newPatient(t)
	entries, err := logfile.DecodeAbortedPrefix(getFile(t, p.fs, index), 5)
	p.must(err)
	p.dropBatch(txnSegment, entries[0].FirstOffset)
	p.blames()

	// The second entry begins before the marker of the first.
	p.edit(index, func(b []byte) []byte {
		binary.BigEndian.PutUint64(b[logfile.AbortedEntrySize+10:], uint64(entries[0].FirstOffset))
		return b
	})
	p.blames(index)

	p = newPatient(t)
	p.put(txnFirst+".txnindex", string(make([]byte, logfile.AbortedEntrySize)))
	p.blames(txnFirst + ".txnindex")
	p.restart()
	p.blames()

	// The marker before the second entry is lost.
	p = newPatient(t)
	p.dropBatch(txnSegment, entries[1].FirstOffset-1)
	if r := p.blames(); !r.has(index, "txn-index", Warning) {
		t.Errorf("the lost marker is not reported:\n%s", textOf(r, Warning))
	}

	// That gap doesn't explain an entry that begins after its first batch.
	p.edit(index, func(b []byte) []byte { b[logfile.AbortedEntrySize+17]++; return b })
	p.blames(index)

	// An entry ends at a data batch, in a log with a gap.
	p = newPatient(t)
	p.dropBatch(txnSegment, entries[0].FirstOffset)
	p.edit(index, func(b []byte) []byte {
		b = slices.Insert(b, logfile.AbortedEntrySize, b[:logfile.AbortedEntrySize]...)
		binary.BigEndian.PutUint64(b[logfile.AbortedEntrySize+18:], uint64(entries[1].FirstOffset))
		return b
	})
	if r := p.check(); !r.has(index, "txn-index", Warning) {
		t.Errorf("the entry is not reported:\n%s", textOf(r, Warning))
	}
}

func TestLostMarkerBesideWrongTimeIndex(t *testing.T) {
	const index = txnSegment + ".txnindex"
	f := func(lose func(p *patient, marker kafka.Offset), wantCaution bool) {
		t.Helper()
		p := newPatient(t)
		entries, err := logfile.DecodeAbortedPrefix(getFile(t, p.fs, index), 5)
		p.must(err)
		lose(p, entries[1].FirstOffset-1)
		p.put(txnSegment+".timeindex", "")
		r := p.check()
		text := textOf(r, Warning)
		if r.has(index, "txn-index", Error) || strings.Contains(text, "first save the records") != wantCaution {
			t.Errorf("want no error in the transaction index, and a caution: %t\n%s", wantCaution, text)
		}
	}
	f(func(*patient, kafka.Offset) {}, false)
	f(func(p *patient, marker kafka.Offset) { p.dropBatch(txnSegment, marker) }, true)

	// The transaction index of a segment with a bad batch isn't compared.
	f(func(p *patient, marker kafka.Offset) {
		p.edit(txnSegment+".log", func(b []byte) []byte {
			b[positionOf(b, marker+1)-1]++ // the marker's last byte
			return b
		})
	}, false)
}

func TestDamagedLeaderEpochInDuplicate(t *testing.T) {
	for _, dir := range []string{txnDir, adviceSecond + "/txn-0"} {
		p := newPatient(t)
		p.addDir("directory.id=AQIDBAUGBwgJCgsMDQ4PEA")
		p.restore(txnDir, adviceSecond+"/txn-0")
		log := dir + "/" + path.Base(txnFirst) + ".log"
		p.edit(log, func(b []byte) []byte {
			last := record.Batch(b)
			for last.Size() < len(last) {
				last = last[last.Size():]
			}
			last.SetPartitionLeaderEpoch(1 << 20)
			return b
		})
		if text := textOf(p.blames(dir), Error); !strings.Contains(text, "move the damaged copy, "+dir+",") {
			t.Errorf("no advice to move %s:\n%s", dir, text)
		}
	}
}

// The cleaner keeps only the last batch of a producer, not the one that was its last at the offset
// of an older snapshot.
func TestSnapshotNamesCompactedBatch(t *testing.T) {
	const snapshot = txnDir + "/00000000000000000048.snapshot" // names the batch that ends at 46
	expect := func(name string, r *Report, warns bool) {
		t.Helper()
		if r.has(snapshot, "producer-snapshot", Warning) != warns {
			t.Errorf("%s: want a warning: %v\n%s", name, warns, textOf(r, Warning))
		}
	}
	cleaned := func(p *patient) {
		p.put(txnDir+"/"+logfile.BorderFile, string(logfile.EncodeBorder(border.Border{Offset: 48})))
	}
	for _, removed := range [][]kafka.Offset{{46}, {47, 46}} {
		p := newPatient(t)
		for _, offset := range removed {
			p.dropBatch(txnSegment, offset)
		}
		expect("not compacted", p.check(), true)
		expect("unknown policy", runCheck(t, p.fs, txnDir), false)
		cleaned(p)
		expect("below the border", p.check(), false)
	}

	// A gap before the batch that the snapshot names explains nothing.
	p := newPatient(t)
	cleaned(p)
	p.dropBatch(txnSegment, 28)
	p.edit(snapshot, func(b []byte) []byte {
		entries, err := logfile.DecodeSnapshot(b)
		p.must(err)
		entries[0].LastOffset++
		return logfile.EncodeSnapshot(entries)
	})
	expect("earlier gap", p.check(), true)
}
