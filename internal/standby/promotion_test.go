package standby

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/cut"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/metadata/pair"
)

// emptyLogs has no transactions. Its entries are the logs that can't be read.
type emptyLogs map[kafka.TopicPartition]string

func (emptyLogs) Survey(cut.Window, []cut.Log)              {}
func (emptyLogs) Review(*cut.Question) []cut.Verdict        { return nil }
func (l emptyLogs) Unread() map[kafka.TopicPartition]string { return l }
func (emptyLogs) Moved(*cut.Cut) ([]cut.Moved, []string)    { return nil, nil }

// movedGroups has the answers of the coordinators' logs.
type movedGroups struct {
	emptyLogs
	all []cut.Moved
}

func (l movedGroups) Moved(*cut.Cut) ([]cut.Moved, []string) { return l.all, nil }

// undecidedCommit has a recent commit marker, and no coordinator's log.
type undecidedCommit struct{ emptyLogs }

func (undecidedCommit) Survey(_ cut.Window, logs []cut.Log) {
	logs[0].Commits = map[kafka.ProducerID]cut.Stamp{7: {Time: noon - 2000}}
}

const noon = 12 * 3600_000

// lostSource returns a standby at noon, whose only partition is a second old.
func lostSource(t *testing.T) *View {
	r := Report{ISRCaughtUp: true, Claim: Claim{CompleteUntil: noon - 1000, CommittedUntil: noon - 1000}}
	r.TopicID, r.CaughtUpAt = metadatatest.TopicID(1), noon
	return &View{
		Now: time.UnixMilli(noon), Image: imageOf(t, orders("a", "b")...), Reports: []Report{r}, AllPartitionsAt: noon, Logs: emptyLogs{},
		State: pair.State{Version: 1, Role: pair.Standby},
	}
}

func TestPlanOfCut(t *testing.T) {
	f := func(want string, change func(*View), leaveOut ...string) {
		t.Helper()
		v := lostSource(t)
		change(v)
		p, c := Decide(v, Order{Verb: Promote, Force: true, LeaveOut: leaveOut}, kafka.UUID{})
		if !strings.Contains(fmt.Sprint(p), want) || (c == nil) != (p.Obstacles != nil) {
			t.Errorf("the plan lacks %q: %v", want, p)
		}
	}
	asItIs := func(*View) {}
	f("11:59:59.000 UTC. The copy of orders-0 holds", asItIs)
	f("leaves out orders-0 (--leave-out", asItIs, "orders")
	f("go back to 1970-01-01 12:00:00.000", asItIs, "orders-0")
	f("no such topic or partition", asItIs, "orders-1")
	f("orders-0 (it has no leader)", func(v *View) { v.Reports[0].LeaderEpoch = kafka.NoLeaderEpoch })
	f("orders-0 (its copy is not complete)", func(v *View) { v.Reports[0].Claim = Claim{} })
	f("Some copies are not complete", func(v *View) { v.Reports[0].Claim = Claim{} })
	f("more than 6 hours behind", func(v *View) { v.State.Progress.EarliestCut = noon })
	f("orders-0 (corrupt)", func(v *View) { v.Logs = emptyLogs{{Topic: "orders"}: "corrupt"} })
	f("orders-0 have crashed", func(v *View) { v.Reports[0].Claim.UncleanShutdown = true })
	f("compacted records of orders-0", func(v *View) { v.Reports[0].Claim.RecordsRemovedAt = noon })
	f("could not read all logs", func(v *View) { v.Logs = emptyLogs{{Topic: "orders"}: "late"} })
	f("hasn't shown its time", func(v *View) { v.Clocks = Clocks{} })
	stuck := func(v *View) {
		v.Reports = append(v.Reports, v.Reports[0])
		v.Reports[1].Partition, v.Reports[0].Claim = 1, Claim{CompleteUntil: noon - 62_000, CommittedUntil: noon - 62_000}
	}
	f("The cut is 1m1s older than the newest copy", stuck)
	for leaveOut, risks := range map[string]int{"orders-0": 0, "orders-1": 1} {
		v := lostSource(t)
		stuck(v)
		if p, _ := Decide(v, Order{Verb: Promote, LeaveOut: []string{leaveOut}}, kafka.UUID{}); len(p.Risks) != risks {
			t.Errorf("without %s, the risks are %q", leaveOut, p.Risks)
		}
	}
	f("It would also abort committed transactions: at least 1.", func(v *View) {
		v.Logs, v.AllPartitionsAt = undecidedCommit{}, noon-5000
	})
	moved := func(v *View) {
		v.Logs = movedGroups{all: []cut.Moved{{Back: []string{"b", "new"}}, {Back: []string{"a"}, Restarted: []string{"new"}}}}
	}
	f("go back, and repeat records: a, b.", moved)
	f("repeat all records there: new.", moved)
}

func TestCutGivesUpOnlyWhatFails(t *testing.T) {
	f := func(problem string, waited time.Duration, failed []string, goesOn bool) {
		t.Helper()
		v, cutting := lostSource(t), &CutState{Failed: failed}
		v.Reports[0].Problem, v.StateAge, v.Failures = problem, time.Hour, Failures{}
		(&CutState{}).awaitRewrites(v)
		v.Now = v.Now.Add(waited)
		if c := cutting.awaitRewrites(v); (c != nil) != goesOn || strings.Contains(fmt.Sprint(cutting.Doubts), "orders-0") != goesOn {
			t.Errorf("got %+v, with the doubts %q", c, cutting.Doubts)
		}
	}
	f("", time.Hour, nil, false)
	f("the disk is full", time.Second, nil, false)
	f("the disk is full", CutLimit, nil, true)
	f("the disk is full", 0, []string{"orders-0"}, true)
}

func TestCutAwaitsRetry(t *testing.T) {
	v := lostSource(t)
	v.Reports[0].Problem, v.Reports[0].CutRetrying, v.Failures = "the disk is full", true, Failures{}
	new(CutState).awaitRewrites(v)
	v.Now = v.Now.Add(time.Hour)
	if new(CutState).awaitRewrites(v) != nil {
		t.Error("it gave up during the retry")
	}
	if (&CutState{Failed: []string{"orders-0"}}).awaitRewrites(v) == nil {
		t.Error("it waits for a partition that had failed before")
	}
	v.Reports[0].CutRetrying = false
	if new(CutState).awaitRewrites(v) == nil {
		t.Error("it waits although the retry has failed")
	}
}

func TestStuckCopyHoldsDeletionsForAWhile(t *testing.T) {
	v := lostSource(t)
	v.RoleAge = time.Hour
	for behind, held := range map[time.Duration]time.Duration{time.Hour: time.Hour, holdLimit + time.Hour: 0} {
		through := noon - behind.Milliseconds()
		v.Reports[0].Claim = Claim{CompleteUntil: through, CommittedUntil: through}
		if got := v.progress().EarliestCut; got != noon-held.Milliseconds()-cut.StaleList || v.unprovenWarning() == nil {
			t.Errorf("%v behind: it keeps %d ms, and warns %q", behind, noon-got, v.unprovenWarning())
		}
	}
}

func TestStuckCopyLeavesTheOthersTheirTime(t *testing.T) {
	v := lostSource(t)
	v.Reports[0].Claim.CommittedUntil = noon - cut.Margin
	v.State = *StoreProgress(v).State
	stuck, other := v.stored(kafka.TopicPartition{Topic: "orders"}), v.stored(kafka.TopicPartition{Topic: "ders"})
	if stuck != noon-cut.Margin || other != noon {
		t.Errorf("the state has %+v", v.State.Progress)
	}
}

func TestSourceStamping(t *testing.T) {
	type round = []pair.MarkerTime
	const silent, yes, no = pair.MarkerTimeUnknown, pair.MarkerTimeOfDecision, pair.MarkerTimeOfAppend
	f := func(name string, stored, want pair.MarkerTime, rounds ...round) {
		t.Helper()
		v := View{State: pair.State{Progress: pair.CopyProgress{MarkerTime: stored}}}
		for _, answers := range rounds {
			v.MarkerTimes = v.MarkerTimes.After([]describe.Broker{{ID: 1}, {ID: 2}}[:len(answers)], answers)
		}
		if got := v.sourceMarkerTime(); got != want {
			t.Errorf("%s: got %d, want %d", name, got, want)
		}
	}
	f("one broker is down", silent, yes, round{yes, silent})
	f("one doesn't stamp", yes, no, round{yes, yes}, round{yes, no})
	f("that one stops", yes, no, round{yes, no}, round{yes, silent})
	f("the standby restarts then", no, no, round{yes, silent})
	f("that one is upgraded", no, yes, round{yes, silent}, round{yes, yes})
	f("it is unregistered", no, yes, round{yes, no}, round{yes})
	f("the source is lost", silent, yes, round{yes}, round{silent})
	f("it was lost before a restart", yes, yes, nil)
}
