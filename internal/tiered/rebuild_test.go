package tiered

import (
	"fmt"
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
)

func inStore(start, end kafka.Offset, epoch kafka.LeaderEpoch) *Segment {
	return &Segment{Start: start, Last: end - 1, Epochs: []Epoch{{epoch, start}}, State: CopyFinished}
}

func TestJudge(t *testing.T) {
	var c Catalog
	upload(&c, 20, 30, 0, CopyFinished)
	found := []*Segment{inStore(0, 10, 0), inStore(10, 20, 0), inStore(10, 20, 0), inStore(22, 28, 0), inStore(30, 45, 0), inStore(45, 50, 0), inStore(40, 60, 2), inStore(60, 70, 2)}
	f := func(log *LeaderLog, overlaps int, want ...Verdict) {
		t.Helper()
		l := c.List(Partition{})
		if got := l.Judge(found, log); !slices.Equal(got, want) || len(l.Overlaps(found, got)) != overlaps {
			t.Errorf("got %v with %d overlaps, want %v", got, len(l.Overlaps(found, got)), want)
		}
	}
	f(&LeaderLog{15, 60, History{[]Epoch{{0, 15}, {2, 40}}, 80}}, 2, BelowStart, Relist, Superfluous, Superfluous, Relist, Truncated, Relist, Superfluous)
	f(nil, 2, Relist, Relist, Superfluous, Superfluous, Relist, Relist, Relist, Relist)
	// The leader has lost its older epochs too.
	f(&LeaderLog{15, 60, History{[]Epoch{{2, 60}}, 80}}, 2, BelowStart, Relist, Superfluous, Superfluous, Relist, Relist, Relist, Superfluous)
	c.SetMissing(Partition{}, kafka.UUID{20, 30}, true)
	f(nil, 1, Relist, Relist, Superfluous, Relist, Relist, Relist, Relist, Relist)
}

func TestUploadedLogs(t *testing.T) {
	var c Catalog
	epochs := map[kafka.LeaderEpoch][]Epoch{0: {{0, 0}}}
	f := func(want string) {
		t.Helper()
		logs, err := c.List(Partition{}).UploadedLogs(func(s *Segment) (History, error) {
			return History{epochs[s.LastEpoch()], s.Last + 1}, nil
		})
		got := ""
		for _, l := range logs {
			got += fmt.Sprintf("%d-%d in %d;", l.Start, l.Tip.Last, l.Tip.LastEpoch())
		}
		if got != want || err != nil {
			t.Errorf("got %q, %v; want %q", got, err, want)
		}
	}
	for start := int64(0); start <= 40; start += 10 {
		upload(&c, start, start+10, 0, CopyFinished)
	}
	c.SetMissing(Partition{}, kafka.UUID{40, 50}, true)
	f("0-39 in 0;")
	upload(&c, 10, 20, 0, DeleteStarted)
	f("20-39 in 0;")
	epochs[0] = []Epoch{{0, 23}} // a DeleteRecords before the last upload
	f("23-39 in 0;")
	epochs[2] = []Epoch{{0, 23}, {2, 25}}
	upload(&c, 25, 35, 2, CopyFinished)
	f("23-34 in 2;23-39 in 0;")
	c.Apply(Record{Segment: Segment{ID: SweepID, State: DeleteStarted}})
	f("")
}
