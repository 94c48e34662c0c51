package recovery

import "testing"

// All logs have synced the offsets below 10.
var (
	replica  = Log{RecoveryPoint: 10, Replica: true}
	only     = Log{RecoveryPoint: 10, Replica: true, OnlyReplica: true}
	moving   = Log{RecoveryPoint: 10, OnlyReplica: true}
	metadata = Log{RecoveryPoint: 10, Metadata: true}
)

func TestAtBadBatch(t *testing.T) {
	f := func(l Log, b BadBatch, want BatchVerdict) {
		t.Helper()
		if got := AtBadBatch(l, b); got != want {
			t.Errorf("%+v, %+v: verdict %d, want %d", l, b, got, want)
		}
	}
	f(replica, BadBatch{Offset: 9, InLastSegment: true, BeginsTornTail: true}, EndAtTear)
	f(metadata, BadBatch{Offset: 9, InLastSegment: true, BeginsTornTail: true}, EndAtTear)

	f(replica, BadBatch{Offset: 9, InLastSegment: true}, KeepDamage)
	f(replica, BadBatch{Offset: 9, Incomplete: true}, KeepDamage)
	f(replica, BadBatch{Offset: 99, InSyncedSegment: true}, KeepDamage) // its offsets may be damaged
	f(moving, BadBatch{Offset: 9, InLastSegment: true, Incomplete: true}, KeepDamage)
	f(metadata, BadBatch{Offset: 9, InLastSegment: true, Incomplete: true}, KeepDamage)

	f(metadata, BadBatch{Offset: 10}, EndInDoubt)

	f(replica, BadBatch{Offset: 10}, EndSegment)
	f(replica, BadBatch{Offset: 9, InLastSegment: true, Incomplete: true}, EndSegment)
	f(metadata, BadBatch{Offset: 10, Incomplete: true}, EndSegment)
	f(metadata, BadBatch{Offset: 10, NeverWritten: true}, EndSegment)
}

func TestAfterSegment(t *testing.T) {
	f := func(l Log, s Segment, want SegmentVerdict) {
		t.Helper()
		if got := AfterSegment(l, s); got != want {
			t.Errorf("%+v, %+v, %+v: verdict %d, want %d", l, s, s.Gap, got, want)
		}
	}
	f(replica, Segment{End: 12, Tail: Zeros, NextContinues: true}, TrimZeros)

	f(replica, Segment{End: 12, Tail: Zeros}, EndLog)
	f(replica, Segment{End: 12, Tail: OtherBytes, NextContinues: true}, EndLog)

	lost := &Gap{End: 20, NeverCleaned: true, IntactFollows: true}
	f(replica, Segment{End: 10, Gap: lost}, EndLogAtGap)
	f(metadata, Segment{End: 10, Gap: lost}, EndLogAtGap)
	f(moving, Segment{End: 10, Gap: lost}, EndLogAtGap)
	f(only, Segment{End: 10, Gap: &Gap{End: 20, NeverCleaned: true}}, EndLogAtGap)
	f(only, Segment{End: 10, Gap: &Gap{End: 20, NeverCleaned: true, IntactFollows: true, InTransaction: true}}, EndLogAtGap)

	f(only, Segment{End: 10, Gap: lost}, MarkGap)
	f(replica, Segment{End: 9, Gap: lost}, MarkGap)
	f(replica, Segment{End: 5, Gap: &Gap{End: 10, Unlisted: true}}, MarkGap)
	f(replica, Segment{End: 12, Gap: &Gap{End: 20, Unlisted: true}}, MarkGap)

	f(replica, Segment{End: 12}, GoOn)
	f(replica, Segment{End: 12, NextContinues: true}, GoOn)
	f(replica, Segment{End: 12, Gap: &Gap{End: 20}}, GoOn) // compaction
	f(replica, Segment{End: 5, Gap: &Gap{End: 10, NeverCleaned: true}}, GoOn)
	f(moving, Segment{End: 9, Gap: lost}, GoOn)
}
