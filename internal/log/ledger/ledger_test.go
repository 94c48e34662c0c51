package ledger

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/loss"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

func missing(first, last kafka.Offset, time int64) loss.Loss {
	return loss.Loss{Topic: "orders", TopicID: kafka.TopicID{1}, First: first, Last: last, Cause: loss.Missing, UnixMilli: time}
}

func newLedger(t *testing.T) (*memfs.FS, *Ledger) {
	disk := memfs.New()
	must.Succeed(t, errors.Join(disk.MkdirAll("/d"), disk.SyncDir("/")))
	return disk, load(t, disk)
}

func load(t *testing.T, disk *memfs.FS) *Ledger {
	l := New(disk, "/d")
	listing, err := disk.List("/d")
	must.Succeed(t, errors.Join(err, l.Load(listing)))
	return l
}

func describe(entries []loss.Loss) string {
	var texts []string
	for _, e := range entries {
		texts = append(texts, fmt.Sprint(e.Cause, " ", e.Offsets()))
	}
	return strings.Join(texts, ", ")
}

func afterCrash(t *testing.T, disk *memfs.FS) []loss.Loss {
	return load(t, disk.Crash(rand.New(rand.NewPCG(1, 1)))).All()
}

func TestLedger(t *testing.T) {
	f := func(want string, do func(*Ledger)) {
		t.Helper()
		disk, l := newLedger(t)
		l.Record(missing(10, 19, 1))
		do(l)
		if got, stored := describe(l.All()), describe(afterCrash(t, disk)); got != want || stored != want {
			t.Errorf("the ledger has %q, and its file %q, want %q", got, stored, want)
		}
	}
	acknowledge := func(l *Ledger, e loss.Loss) {
		_, err := l.Acknowledge(e.Same)
		must.Succeed(t, err)
	}
	f("missing 10-19, missing 21-29", func(l *Ledger) { l.Record(missing(21, 29, 2)) })
	f("missing 0-29", func(l *Ledger) { l.Record(missing(20, 29, 2), missing(0, 9, 2)) })
	f("", func(l *Ledger) { acknowledge(l, missing(10, 19, 1)) })
	f("missing 10-19", func(l *Ledger) { // the same offsets are lost again
		l.Record(missing(10, 19, 2))
		acknowledge(l, missing(10, 19, 1))
	})
	f("missing 10-29", func(l *Ledger) { _ = l.RecordIf(func() error { return nil }, missing(20, 29, 2)) })
	f("missing 10-19", func(l *Ledger) {
		_ = l.RecordIf(func() error { return syscall.ENOSPC }, missing(20, 29, 2), missing(40, 49, 2))
	})
}

func TestFullDisk(t *testing.T) {
	disk, l := newLedger(t)
	disk.SetFault(func(memfs.Op) error { return syscall.ENOSPC })
	l.Record(missing(10, 19, 1))
	if _, err := l.Acknowledge(missing(10, 19, 1).Same); err == nil || len(l.All()) != 1 {
		t.Errorf("the ledger has %v after the error %v", l.All(), err)
	}
	disk.SetFault(nil)
	must.Succeed(t, l.Expire(func(loss.Loss) bool { return false }))
	if stored := afterCrash(t, disk); len(stored) != 1 {
		t.Errorf("with free space, the file has %v", stored)
	}
}

func TestFullLedger(t *testing.T) {
	disk, l := newLedger(t)
	var many []loss.Loss
	for i := range kafka.Offset(loss.MaxEntries) {
		many = append(many, missing(2*i, 2*i, 1))
	}
	l.Record(many...)
	l.Record(missing(5000, 5000, 2))
	l.Record(missing(6000, 6000, 3))
	if all := afterCrash(t, disk); len(all) != loss.MaxEntries+1 || all[loss.MaxEntries].Cause != loss.Unlisted || len(l.All()) != len(all) {
		t.Errorf("the file has %d entries, and the ledger %d", len(all), len(l.All()))
	}
}

// Damage costs the entries that it hits, and never passes in silence.
func TestDamagedFile(t *testing.T) {
	text := encode([]loss.Loss{missing(10, 19, 1), missing(30, 39, 2)})
	firstLine := strings.Index(string(text), "\n") + 1
	for at := range text {
		flipped := slices.Clone(text)
		flipped[at] ^= 1 << (at % 8)
		for _, damaged := range [][]byte{flipped, text[:at]} {
			got := describe(decode(damaged))
			reported := strings.HasSuffix(got, "unlisted 0-0") || len(damaged) == firstLine
			if !reported || (at >= firstLine && !strings.HasPrefix(got, "missing 10-19")) {
				t.Errorf("%q gives %q", damaged, got)
			}
		}
	}
}

func TestExample(t *testing.T) {
	page, err := os.ReadFile("../../../docs/contributors/format/losses.md")
	must.Succeed(t, err)
	if line := encode([]loss.Loss{missing(100, 199, 1798761600000)}); !strings.Contains(string(page), string(line)) {
		t.Errorf("the page lacks %s", line)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(encode([]loss.Loss{missing(10, 19, 1)}))
	f.Fuzz(func(t *testing.T, text []byte) {
		if entries := decode(text); len(entries) == 0 || describe(decode(encode(entries))) != describe(entries) {
			t.Errorf("%q gives %v", text, entries)
		}
	})
}
