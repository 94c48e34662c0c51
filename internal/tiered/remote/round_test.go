package remote

import (
	"slices"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension/tieredmsg"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/partition/replica/replicatest"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/tiered"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// logWithoutEpochStart has lost the segment with the offsets 2 and 3, in which leader epoch 2
// begins. Its history lets that epoch begin at 4, as after a power failure.
func logWithoutEpochStart(t *testing.T) *storage.Log {
	fsys, now, p, c := memfs.New(), time.UnixMilli(1), kafka.TopicPartition{Topic: "t"}, storage.DefaultConfig()
	c.Tier.Mode = storage.TierOn
	d := replicatest.Dir(t, fsys, "/d", kafka.DirectoryID{})
	must.Succeed(t, d.Begin())
	l, err := d.Create(p, kafka.TopicID{1}, c, now)
	must.Succeed(t, err)
	for _, epoch := range []kafka.LeaderEpoch{0, 2, 2} {
		v := recordtest.Validate(t, recordtest.Batch(t, recordtest.Plain(), 1, "a", "b"), l.Config().Validation(p, record.Client, now))
		_, err = l.AppendAsLeader(v, storage.LeaderAppend{Now: now, LeaderEpoch: epoch, Origin: record.Client})
		v.Release()
		must.Succeed(t, err)
		_, err = l.Seal(now)
		must.Succeed(t, err)
	}
	must.Succeed(t, d.Close(1))
	must.Succeed(t, fsys.Remove("/d/t-0/"+logfile.SegmentName(2, logfile.LogSuffix)))
	must.Succeed(t, vfs.WriteFileAtomic(fsys, "/d/t-0", logfile.EpochsFile, logfile.EncodeEpochs([]logfile.EpochStart{{}, {Epoch: 2, Start: 4}})))

	d = replicatest.Dir(t, fsys, "/d", kafka.DirectoryID{})
	must.Succeed(t, d.Begin())
	l, _, err = d.Open(logfile.PartitionDir{Name: "t-0", Partition: p}, c, now)
	must.Succeed(t, err)
	return l
}

func TestMissedEpochIsTakenFromUpload(t *testing.T) {
	l, want := logWithoutEpochStart(t), []tiered.Epoch{{}, {Epoch: 2, Start: 2}}
	var catalog tiered.Catalog
	s := tiered.Segment{ID: kafka.UUID{1}, Last: 5, Size: 1, Epochs: want}
	for _, s.State = range []tiered.State{tiered.CopyStarted, tiered.CopyFinished} {
		catalog.Apply(tiered.Record{Segment: s})
	}
	k := &outlook{log: l, revision: l.SettledRevision(), epochs: tiered.History{Epochs: fromFile(l.Epochs()), End: l.EndOffset()}}
	k.View = tiered.NewViewWithDamage(catalog.List(tiered.Partition{}), k.epochs, []tieredmsg.Range{{First: 2, Last: 3}}, nil)
	m := &Manager{o: Options{Info: func(string, ...any) {}}}
	must.Succeed(t, m.restoreMissedEpochs(k))
	if got := fromFile(l.Epochs()); !slices.Equal(got, want) {
		t.Errorf("the log has the epochs %v, want %v", got, want)
	}
}

// A doomed segment still serves its records, also if the one that should replace it is missing.
func TestDoomedSegmentStandsIn(t *testing.T) {
	history := tiered.History{Epochs: []tiered.Epoch{{}}, End: 10}
	f := func(want int, segments ...tiered.Segment) {
		t.Helper()
		var catalog tiered.Catalog
		for _, s := range segments {
			s.Last, s.Size, s.Epochs = 9, 1, history.Epochs
			for _, s.State = range []tiered.State{tiered.CopyStarted, tiered.CopyFinished} {
				catalog.Apply(tiered.Record{Segment: s})
			}
		}
		listing := catalog.List(tiered.Partition{})
		for _, s := range listing.Segments {
			s.Missing, s.Doomed = s.ID == kafka.UUID{1}, s.ID == kafka.UUID{2}
		}
		k := &outlook{View: tiered.NewView(listing, history), Marks: tiered.Marks{LocalStart: 10}}
		if got := k.missing(); len(got) != want {
			t.Errorf("%d segments: %v is missing, want %d spans", len(segments), got, want)
		}
	}
	missing, doomed := tiered.Segment{ID: kafka.UUID{1}}, tiered.Segment{ID: kafka.UUID{2}}
	f(1, missing)
	f(0, missing, doomed)
}
