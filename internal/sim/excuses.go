package sim

// Some faults go beyond what the invariants promise to survive. A run that meets them is excused
// instead of failing. This file lists every reason, what it costs, and how common it may be.

import "slices"

// Excuse is why a run is held to less than all invariants.
type Excuse string

// These runs have harmed a record, and end when the harm shows. A waiver names the offsets at which
// invariants may break. A violation at any other place fails the run.
const (
	// The spared replica is out of sync. The waiver covers the committed offsets from the first one
	// that no disk has.
	bothCopiesTaken Excuse = "a failed disk and a lost file have taken both copies of a committed record"

	// The last leader has lost its unsynced end with its directory. Kafka loses those records too.
	// The waiver covers that end, also in a coordinator's log.
	noEligibleCopy Excuse = "a failed directory and a crash have left no eligible replica, and another copy was away"

	// The only copy may also be in a removed file. The records may have been acknowledged. There is
	// no waiver, and the run ends at once.
	committedNowhere Excuse = "the high watermark has passed records whose only copy is damaged"

	// A flipped bit moves a batch within a gap, and rot, a removal or a full disk takes the header
	// index. Or the batch has no entry of its own, and the one right before it is damaged. The
	// waiver covers the batch's old and new offsets.
	unwitnessedFlip Excuse = "a batch has moved within a gap, and a second fault has taken the header index or the batch before"
)

// These runs are abandoned, because they would wait for a person whom the simulator doesn't play.
const (
	uncommittedLost Excuse = "the only copy of uncommitted records is damaged"
	noSource        Excuse = "every replica in sync of a compacted log is damaged, and no other can catch up"
	createdAgain    Excuse = "a late request has created the deleted topic again"
	noCompleteCopy  Excuse = "no copy of a deleted topic is known to be complete"

	// Its disk was replaced, or its directory failed before it had a log.
	lastLeaderLost Excuse = "the last leader has no log after its directory failed, and no other replica is eligible"

	// The same in a durable topic, after a full disk has kept a broker from vouching for its logs.
	unvouchedAndLost Excuse = "after a crash with a full disk or without a journal no other replica is eligible, and the last leader has no log"

	// A crash has undone the deletion on the leader. That deletion had not been answered.
	deletedAndLost Excuse = "deleted records were lost"
)

// These runs go on, and get all final checks of the records. operator.go has the operator's steps.
const (
	healedByOperator Excuse = "it has healed only with an operator"
	unsyncedGap      Excuse = "an only replica has gone on after a gap in its unsynced records"
)

// cost is what an excuse has cost a run. A higher one is worse.
type cost int

const (
	noCost cost = iota
	wentOn
	endedEarly
	recordsHarmed
)

func (c cost) String() string {
	return [...]string{
		noCost:        "passed without an excuse",
		wentOn:        "were excused, but healed with all records",
		endedEarly:    "were abandoned, with all records until then",
		recordsHarmed: "lost, doubled, moved or brought back a record, with an excuse",
	}[c]
}

// excuseTerms has the terms of each excuse. limit is how many of 10,000 runs may have it, because
// an excuse that became common would hide faults. For the common ones it is two or three times the
// rate in TestTogether, in TestFloor for unsyncedGap, or in TestRot for unwitnessedFlip. The others
// are guesses.
var excuseTerms = map[Excuse]struct {
	cost  cost
	limit int
}{
	bothCopiesTaken:  {recordsHarmed, 10},
	noEligibleCopy:   {recordsHarmed, 10},
	committedNowhere: {recordsHarmed, 30},
	unwitnessedFlip:  {recordsHarmed, 100},

	uncommittedLost:  {endedEarly, 50},
	lastLeaderLost:   {endedEarly, 50},
	unvouchedAndLost: {endedEarly, 20},
	noSource:         {endedEarly, 20},
	deletedAndLost:   {endedEarly, 50},
	createdAgain:     {endedEarly, 20},
	noCompleteCopy:   {endedEarly, 20},

	healedByOperator: {wentOn, 100},
	unsyncedGap:      {wentOn, 500},
}

// unsyncedExcuses rest on the loss of unsynced records, so they fail a durable seed.
var unsyncedExcuses = []Excuse{unsyncedGap, noEligibleCopy, lastLeaderLost}

// excuse notes a reason, and lets the run go on.
func (w *World) excuse(why Excuse) {
	if w.durable() && slices.Contains(unsyncedExcuses, why) {
		w.Fail("J4", "the topics are durable, but %s", why)
	}
	if !slices.Contains(w.excuses, why) {
		w.Log("excused: %s", why)
		w.excuses = append(w.excuses, why)
	}
}

// Abandon ends a run in which the faults have gone beyond what the invariants promise to survive.
// It still gets the checks in check_safety.go.
func (w *World) Abandon(why Excuse) {
	w.excuse(why)
	w.abandoned = true
}
