package candidacy

import (
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
)

var (
	key  = kafka.TopicIDPartition{TopicID: metadatatest.TopicID(1)}
	home = metadatatest.Directory // has the log

	barred = extension.IncompleteDir(9)
	names  = map[kafka.DirectoryID]string{home: "stored", barred: "barred", extension.RankedDir: "ranked"}
)

const nobody = kafka.NoBroker

type ids = []kafka.BrokerID

// replica is broker 1's replica of a partition that broker 2 has too.
type replica struct {
	Ledger
	t     *testing.T
	facts Facts
	log   Log
}

func newReplica(t *testing.T) *replica {
	return &replica{t: t, log: Log{Dir: home}, facts: Facts{Image: withControllers(t, "h"), ID: 1, TailWait: DefaultTailWait}}
}

// newLacking returns a replica whose log once ended at offset 9.
func newLacking(t *testing.T) *replica {
	r := newReplica(t)
	r.log.Incomplete = true
	r.BeginLack(key, 9)
	return r
}

// sees sets the partition's metadata.
func (r *replica) sees(listed kafka.DirectoryID, leader kafka.BrokerID, isr, elr ids) *replica {
	r.facts.Partition = &metadata.Partition{Replicas: ids{1, 2}, Directories: []kafka.DirectoryID{listed, home}, Leader: leader, ISR: isr, ELR: elr}
	return r
}

// does checks the actions that are due.
func (r *replica) does(want string) {
	r.t.Helper()
	var got []string
	for _, a := range r.Due(key, r.facts, r.log) {
		got = append(got, map[ActionKind]string{Report: names[a.Dir], ReportSameLog: "same log", ResumeMove: "move"}[a.Kind])
	}
	if got := strings.Join(got, ", "); got != want {
		r.t.Errorf("due: %q, want %q", got, want)
	}
}

// isOrdinary checks that the replica has no record, which would cost time at each review.
func (r *replica) isOrdinary() {
	r.t.Helper()
	if len(r.records) > 0 {
		r.t.Errorf("records: %+v", r.records)
	}
}

func TestOrdinaryReplica(t *testing.T) {
	r := newReplica(t)
	r.sees(kafka.DirUnassigned, 2, ids{1, 2}, nil).does("stored")
	r.sees(home, 2, ids{1, 2}, nil).does("")
	r.sees(home, nobody, nil, ids{1}).does("")
	r.isOrdinary()

	r.log.Dir = kafka.DirectoryID{}
	r.sees(kafka.DirMigrating, 2, ids{1, 2}, nil).does("")
}

func TestMetadataWithoutDirectories(t *testing.T) {
	for _, r := range []*replica{newReplica(t), newLacking(t)} {
		r.facts.Image = metadata.Empty()
		r.sees(kafka.DirMigrating, 2, ids{1, 2}, nil).does("")
	}
}

func TestResignedLeader(t *testing.T) {
	r := newReplica(t)
	r.log.Resigned = true
	r.sees(kafka.DirLost, 2, ids{2}, ids{1}).does("same log")
	r.sees(home, 2, ids{2}, ids{1}).does("move")
	r.isOrdinary()
}

// Other controllers elect a replica only at the report after the one that changes its directory.
func TestSecondReportWithoutLeader(t *testing.T) {
	r := newReplica(t)
	r.log.ListedDirMissing = true
	r.sees(kafka.DirectoryID{1}, nobody, ids{1}, nil).does("stored")
	r.log.ListedDirMissing = false
	r.sees(home, nobody, ids{1}, nil).does("stored, move")
	r.does("")
	r.isOrdinary()
}

func TestLackingReplicaCatchesUp(t *testing.T) {
	r := newLacking(t)
	r.sees(home, 2, ids{1, 2}, nil).does("barred")
	if r.UpdateEnd(key, r.facts, 9) || !r.Unheard(key, r.facts) {
		t.Error("its place in the ISR counts before the controller has heard of the loss")
	}
	r.sees(barred, 2, ids{2}, nil).does("")
	if r.UpdateEnd(key, r.facts, 9) || r.Unheard(key, r.facts) || !r.Doubts(key) {
		t.Error("it is not simply barred")
	}
	r.sees(barred, nobody, ids{1}, nil)
	if r.UpdateEnd(key, r.facts, 9) {
		t.Error("it has caught up without a leader")
	}
	r.sees(barred, 2, ids{1, 2}, nil)
	if !r.UpdateEnd(key, r.facts, 9) || r.UpdateEnd(key, r.facts, 0) {
		t.Error("a member of the ISR must accept a missing end, and only that")
	}
	r.log.Incomplete = false
	r.does("move, stored")
	r.isOrdinary()
}

func TestTruncationChangesReportedEnd(t *testing.T) {
	r := newReplica(t)
	r.log.Incomplete = true
	r.BeginLack(key, 0)
	r.sees(extension.IncompleteDir(0), 2, ids{2}, nil).does("")
	r.UpdateEnd(key, r.facts, 9)
	r.does("barred")
}

// The first report may still arrive, so another must follow it.
func TestWholeBeforeTheControllerHears(t *testing.T) {
	r := newLacking(t)
	r.sees(home, 2, ids{2}, nil).does("barred")
	r.log.Incomplete = false
	r.does("stored, move")
	r.isOrdinary()
}

func TestRepairedWithoutLeader(t *testing.T) {
	r := newLacking(t)
	r.log.Incomplete = false
	r.sees(barred, nobody, nil, ids{1}).does("stored")
	r.sees(home, nobody, nil, ids{1}).does("stored, move")
	r.isOrdinary()
}

func TestLackIsNotReported(t *testing.T) {
	r := newLacking(t)
	r.sees(home, 1, ids{1}, nil).does("")
	r.sees(barred, 1, ids{1}, nil).does("") // nor is it taken back
	r.facts.AwaitsReports = true
	r.sees(kafka.DirUnassigned, nobody, nil, nil).does("stored")
}

func TestReportsFollowTheWait(t *testing.T) {
	r := newLacking(t)
	r.facts.Loss = UnsyncedTail
	step := func(after time.Duration, givesUp, asks bool) {
		t.Helper()
		if got := r.StepWait(t0.Add(after), key, r.facts); got != givesUp {
			t.Errorf("after %v: gave up is %t", after, got)
		}
		if got := r.AsksForElection(key, r.facts); got != asks {
			t.Errorf("after %v: asks is %t", after, got)
		}
	}
	r.sees(barred, nobody, nil, ids{1})
	step(0, false, false)
	r.does("")
	step(DefaultTailWait, true, false)
	r.does("ranked")
	r.sees(extension.RankedDir, nobody, nil, ids{1})
	step(DefaultTailWait, false, false)
	step(DefaultTailWait+electionTime, false, true)
	r.does("stored")

	r.sees(home, nobody, nil, ids{2})
	step(time.Hour, false, false)
	r.BeginProbation(key, true)
	r.sees(home, nobody, nil, ids{1})
	step(time.Hour, false, false)
}

func TestOperatorRanksReplica(t *testing.T) {
	r := newLacking(t)
	r.sees(barred, nobody, nil, ids{1}).does("")
	r.EndWait(key)
	r.does("ranked")
}

func TestMustReportFailure(t *testing.T) {
	f := func(name string, want bool, edit func(*Facts)) {
		t.Helper()
		facts := newReplica(t).sees(home, 1, ids{1, 2}, nil).facts
		edit(&facts)
		if got := facts.MustReportFailure(); got != want {
			t.Errorf("%s: %t", name, got)
		}
	}
	f("in the ISR", true, func(*Facts) {})
	f("outside", false, func(f *Facts) { f.Partition.ISR = ids{2} })
	f("the only replica", false, func(f *Facts) { f.Partition.Replicas = ids{1} })
	f("reported before", false, func(f *Facts) { f.Partition.Directories[0] = kafka.DirLost })
	f("old metadata", false, func(f *Facts) { f.Image = metadata.Empty() })
}
