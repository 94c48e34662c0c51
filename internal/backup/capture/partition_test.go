package capture

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/backup/backuploop"
	"github.com/highwater/highwater/internal/kafka"
)

// The copy has the offsets 0 to 509, and the last point ends at 10.
func TestStartKeepsWhatNoPointHas(t *testing.T) {
	f := func(sourceStart, wantStart kafka.Offset, wantDropped int) {
		t.Helper()
		p := &partition{current: resumeCopy(backup.Log{End: 510}, archive.Cursor{Began: 1, Unsaved: 500})}
		p.followStart(p.current, sourceStart)
		if p.current.start != wantStart || len(p.dropped) != wantDropped {
			t.Errorf("the copy starts at %d, and has dropped %v", p.current.start, p.dropped)
		}
	}
	f(5, 5, 0)
	f(200, 10, 0)
	f(510, 10, 0)
	f(511, 511, 1)
}

// After a promotion, a leader may answer a fetch of deleted offsets with its first records.
func TestAnswerFromTheLogStart(t *testing.T) {
	p := &partition{current: resumeCopy(backup.Log{LastEpoch: kafka.NoLeaderEpoch}, archive.Cursor{Began: 1})}
	d := &round{runner: new(runner), refused: map[*partition]question{}}
	f := &flight{asked: map[*partition]question{p: {copy: p.current}}}
	err := d.take(f, p, &kmsg.FetchResponseTopicPartition{LogStartOffset: 50, HighWatermark: 60,
		DivergingEpoch: kmsg.NewFetchResponseTopicPartitionDivergingEpoch()}, time.Time{})
	if err != nil || len(d.outOfRange) != 1 {
		t.Errorf("the deleted offsets aren't noticed: %v", err)
	}
}

// The source's log starts at 50 when it first answers.
func TestGapInNewPartition(t *testing.T) {
	f := func(hasPoint bool, lacks []backup.Lack, want kafka.Offset) {
		t.Helper()
		r := &runner{hasPoint: hasPoint, verdict: backup.Judge(&backup.Summary{Lacks: lacks})}
		r.rt = backuploop.NewRuntime(t.Context())
		p := r.newPartition(kafka.TopicIDPartition{}, "a")
		p.followStart(p.current, 50)
		if p.skipped != [2]kafka.Offset{0, want} {
			t.Errorf("with %v, %v it names %v", hasPoint, lacks, p.skipped)
		}
	}
	f(true, nil, 50)
	f(false, nil, 0)
	f(true, []backup.Lack{{Kind: backup.Omitted, Names: []string{"a"}}}, 0)
}
