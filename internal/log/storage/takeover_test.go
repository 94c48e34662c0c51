package storage

// These tests copy a log to another directory, where it replaces the original. The copy should also
// inherit the state that can't be derived from the copied batches.

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// TestTakeOverInherits verifies the state of a copy after TakeOver, and again after a power
// failure. The log start offset, the leader epochs, and a producer whose batches are all gone
// should be the same as in the original. A copy that doesn't have the same end offset should not
// take over.
func TestTakeOverInherits(t *testing.T) {
	for _, batches := range []int{2, 9} { // gives one segment, or several
		t.Run(fmt.Sprint(batches), func(t *testing.T) { takeOver(t, batches) })
	}
}

func takeOver(t *testing.T, batches int) {
	now := time.UnixMilli(0)
	fsys := memfs.New()
	c := DefaultConfig()
	c.SegmentBytes, c.RetentionBytes = 1000, 0
	_, l := faultLog(t, fsys, c)
	if err := fsys.MkdirAll("e"); err != nil {
		t.Fatal(err)
	}
	open := func(fsys *memfs.FS) *Dir {
		t.Helper()
		d, err := OpenDir("e", Options{FS: fsys, Files: NewFiles(fsys, 64), ProducerExpiration: 24 * time.Hour})
		if err == nil {
			err = d.Begin()
		}
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	to := open(fsys)
	if err := fsys.SyncDir("."); err != nil {
		t.Fatal(err)
	}
	sequenced(t, l, 5)
	l.SetHighWatermark(5)
	if _, err := l.DeleteOldSegments(now.Add(time.Hour)); err != nil {
		t.Fatal(err)
	}
	c.RetentionBytes = -1
	l.SetConfig(c)
	write(t, l, batches, 300)
	l.SetHighWatermark(l.EndOffset())
	copied, err := to.CreateFuture(faultPartition, kafka.TopicID{1}, [16]byte{1}, c, now)
	if err != nil {
		t.Fatal(err)
	}
	catchUp := func() {
		t.Helper()
		for done := false; !done; {
			if _, done, _, err = CopyTo(copied).CopyFrom(l, 1<<20, nil, now); err != nil {
				t.Fatal(err)
			}
		}
	}
	catchUp()
	write(t, l, 1, 100)
	if err := copied.TakeOver(l); err == nil || to.Log(faultPartition) != nil || to.Future(faultPartition) != copied || copied.Err() != nil {
		t.Fatalf("a copy that lacks a batch has taken over: %v", err)
	}
	catchUp()
	if err := CopyTo(copied).PrepareTakeOver(); err != nil || copied.RecoveryPoint() != l.EndOffset() {
		t.Fatalf("recovery point %d of %d, %v", copied.RecoveryPoint(), l.EndOffset(), err)
	}
	if _, err := l.AdvanceStartOffset(6); err != nil || l.view.Load().segments[0].Base == 6 {
		t.Fatal(err)
	}
	if err := copied.TakeOver(l); err != nil {
		t.Fatal(err)
	}
	state := func(l *Log) string {
		return fmt.Sprintf("[%d, %d) producers %+v epochs %v", l.LogStartOffset(), l.EndOffset(), l.producers.Entries(), l.Epochs())
	}
	want := state(l)
	if got := state(copied); got != want || len(l.producers.Entries()) != 1 {
		t.Errorf("after the takeover %s\noriginal %s", got, want)
	}
	for seed := range uint64(8) {
		d := open(fsys.Crash(rand.New(rand.NewPCG(seed, 2))))
		again, _, err := d.Open(faultDir, c, now)
		if err != nil {
			t.Fatal(err)
		}
		if got := state(again); got != want {
			t.Errorf("after a power cut %s\noriginal %s", got, want)
		}
	}
}
