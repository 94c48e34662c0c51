package node

import (
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/invariant"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/schema"
)

// TestUnreadableBatchIsNotApplied commits a batch with a second record that can't be replayed,
// while the applier is busy. The broker should not apply the first record on its own, because that
// could create or delete partitions based on a state that never existed.
func TestUnreadableBatchIsNotApplied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLoader(slog.New(slog.DiscardHandler))
		var applied []*metadata.Image
		busy := make(chan struct{})
		l.apply = func(_, image *metadata.Image, _ *metadata.Changes) {
			applied = append(applied, image)
			<-busy
		}
		l.start()
		next := kafka.Offset(0)
		commit := func(records ...schema.Record) (err error) {
			defer invariant.Recover(&err)
			b := raftloop.Batch{BaseOffset: next, LastOffset: next + kafka.Offset(len(records)) - 1, Epoch: 1}
			for _, r := range records {
				value, err := schema.AppendFrame(nil, r, 0)
				if err != nil {
					t.Fatal(err)
				}
				b.Records = append(b.Records, value)
			}
			next = b.LastOffset + 1
			l.commit(b)
			return nil
		}
		if err := commit(metadatatest.Topic(1, "first")); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if err := commit(metadatatest.Topic(2, "second")); err != nil { // wakes the applier again
			t.Fatal(err)
		}
		if err := commit(metadatatest.Topic(3, "half"), metadatatest.Partition(9, 0, 1)); err == nil {
			t.Error("a partition of an unknown topic was accepted")
		}
		close(busy)
		synctest.Wait()
		for _, image := range applied {
			if image.Topic("half") != nil {
				t.Error("half of the batch was applied")
			}
		}
		l.close()
	})
}

// TestPastIsNotApplied replays a log at startup. The first image should contain all of it. Later, a
// backlog should not hold up the applier.
func TestPastIsNotApplied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLoader(slog.New(slog.DiscardHandler))
		var applied []kafka.Offset
		l.apply = func(_, image *metadata.Image, _ *metadata.Changes) {
			applied = append(applied, image.Provenance().Offset)
		}
		l.start()
		for i, more := range []bool{true, true, false, true} {
			l.commit(raftloop.Batch{BaseOffset: kafka.Offset(i), LastOffset: kafka.Offset(i), Control: true, More: more})
			synctest.Wait()
		}
		l.close()
		if want := []kafka.Offset{2, 3}; !slices.Equal(applied, want) {
			t.Errorf("applied the images at %v, want %v", applied, want)
		}
	})
}

// The quorum's loop outlives the loader. A snapshot that began then would outlive the node.
func TestNoSnapshotAfterClose(t *testing.T) {
	l := newLoader(slog.New(slog.DiscardHandler))
	l.snapshots = func(kafka.OffsetAndEpoch, time.Time) (*raftloop.SnapshotWriter, error) {
		t.Error("a snapshot began after the loader was closed")
		return nil, raftloop.ErrSnapshotExists
	}
	l.start()
	l.close()
	l.snapshotDue(kafka.OffsetAndEpoch{Offset: 1}, time.Time{}, "")
	l.writing.Wait()
}
