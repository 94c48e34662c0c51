package tiered

import (
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension/tieredmsg"
)

// upload adds a segment with 10 bytes for each offset, whose newest timestamp is its end. It then
// applies further states.
func upload(c *Catalog, start, end kafka.Offset, epoch kafka.LeaderEpoch, states ...State) {
	s := Segment{ID: kafka.UUID{byte(start), byte(end), byte(epoch)}, Start: start, Last: end - 1, Size: int32(end-start) * 10, MaxTimestamp: end, Epochs: []Epoch{{epoch, start}}}
	for _, s.State = range append([]State{CopyStarted}, states...) {
		c.Apply(Record{Segment: s})
	}
}

// viewOf returns the view of a log with 100 records.
func viewOf(c *Catalog, later ...Epoch) *View {
	return NewView(c.List(Partition{}), History{append([]Epoch{{}}, later...), 100})
}

func TestStates(t *testing.T) {
	f := func(covered kafka.Offset, listed int, states ...State) {
		t.Helper()
		var c Catalog
		upload(&c, 0, 10, 0, states...)
		if v := viewOf(&c); v.Covered(0) != covered || len(v.Segments) != listed {
			t.Errorf("%d segments cover up to %d", len(v.Segments), v.Covered(0))
		}
	}
	f(0, 1)
	f(10, 1, CopyFinished, CopyFinished, CopyStarted)
	f(10, 1, CopyFinished, DeleteFinished)
	f(0, 1, DeleteStarted, CopyFinished)
	f(0, 0, CopyFinished, DeleteStarted, DeleteFinished, CopyFinished)
	f(0, 0, DeleteStarted, DeleteFinished, CopyStarted, CopyFinished)
}

func TestNewStart(t *testing.T) {
	var c Catalog
	f := func(r Retention, want kafka.Offset) {
		t.Helper()
		if got := viewOf(&c).NewStart(Marks{0, 40, 100}, r, 500, 100); got != want {
			t.Errorf("%+v gives %d, want %d", r, got, want)
		}
	}
	f(Retention{0, 0}, 0) // the catalogue is empty
	for _, s := range [][2]kafka.Offset{{0, 10}, {10, 20}, {20, 30}, {20, 40}, {40, 50}, {60, 70}} {
		upload(&c, s[0], s[1], 0, CopyFinished)
	}
	f(Retention{-1, -1}, 0)
	f(Retention{80, -1}, 10)
	f(Retention{79, -1}, 20)
	f(Retention{0, -1}, 50) // the next ones are only local
	f(Retention{-1, 901}, 0)
	f(Retention{-1, 900}, 10)
	f(Retention{-1, 601}, 20)
	upload(&c, 0, 10, 0, DeleteStarted)
	f(Retention{-1, -1}, 10)
}

func TestObsolete(t *testing.T) {
	var c Catalog
	upload(&c, 0, 10, 0, CopyFinished)
	upload(&c, 1, 10, 3, CopyFinished) // of a later leader
	upload(&c, 10, 30, 0, CopyFinished)
	upload(&c, 11, 20, 0)
	upload(&c, 12, 30, 0) // the log lacks its end
	upload(&c, 25, 40, 2)
	v := viewOf(&c, Epoch{2, 25})
	if got := v.Obsolete(15, 15, 2); len(got) != 2 || got[0].Start != 0 || got[1].Start != 11 || v.Covered(0) != 25 {
		t.Errorf("%v, covered up to %d", got, v.Covered(0))
	}
}

func TestMissedEpochs(t *testing.T) {
	var c Catalog
	s := Segment{ID: kafka.UUID{1}, Start: 10, Last: 59, Epochs: []Epoch{{0, 10}, {2, 30}, {3, 40}}}
	for _, s.State = range []State{CopyStarted, CopyFinished} {
		c.Apply(Record{Segment: s})
	}
	f := func(own []Epoch, want ...Epoch) {
		t.Helper()
		if got := viewOf(&c, own...).MissedEpochs(20, 50); !slices.Equal(got, want) {
			t.Errorf("a log with %v misses %v, want %v", own, got, want)
		}
	}
	f([]Epoch{{2, 30}, {3, 40}})
	f([]Epoch{{3, 50}}, Epoch{2, 30}, Epoch{3, 40})
	f([]Epoch{{4, 50}}) // nothing shows that the log has the upload's later records
}

// An election has lost the offsets from 30 on. The log is damaged from 20 to 49, and so believes
// that epoch 2 begins at 50.
func TestDamageDoesNotRegainLostRecords(t *testing.T) {
	var c Catalog
	upload(&c, 10, 50, 0, CopyFinished)
	c.Apply(Record{Segment: ForkRecord(viewOf(&c).Segments[0], Fork{ForkKept, 30, 2})})
	view := func(damaged ...tieredmsg.Range) *View {
		return NewViewWithDamage(c.List(Partition{}), History{[]Epoch{{}, {2, 50}}, 100}, damaged, nil)
	}
	if v := view(tieredmsg.Range{First: 20, Last: 24}, tieredmsg.Range{First: 25, Last: 49}); v.Covered(10) != 30 || v.NewForks(0, 3) != nil {
		t.Errorf("the uploads cover up to %d, and the leader would mark %+v", v.Covered(10), v.NewForks(0, 3))
	}
	if v := view(tieredmsg.Range{First: 20, Last: 48}, tieredmsg.Range{First: 50, Last: 99}); v.Covered(10) != 50 || len(v.NewForks(0, 3)) != 1 {
		t.Errorf("with an intact record at 49, the uploads cover up to %d, and the leader would mark %+v", v.Covered(10), v.NewForks(0, 3))
	}
	upload(&c, 30, 56, 2, CopyFinished)
	if got := view(tieredmsg.Range{First: 20, Last: 49}).MissedEpochs(20, 50); !slices.Equal(got, []Epoch{{2, 30}}) {
		t.Errorf("the true upload shows the missed epochs %v", got)
	}
}
