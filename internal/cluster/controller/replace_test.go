package controller

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/testkit/mutant"
)

// losing is a cluster whose topic t is on broker 1 in rack a, and broker 3 in rack b. The brokers 2
// and 4 are spares in these racks. Broker 3 has just ended, and is replaced after a minute.
type losing struct {
	*cluster
	// answer may change what a broker says about its disk.
	answer func(from kafka.BrokerID, resp *kmsg.DescribeLogDirsResponse)
}

const (
	unmoved = "[1 3]"
	moving  = "[1 4 3]"
)

func newLosing(t testing.TB) *losing {
	k := &losing{cluster: sitesWith(t, 1, 3)}
	k.setSafeguard(safeguard.ReplaceAfterKey, "60000", "")
	k.gone(3)
	return k
}

// pass runs the periodic decisions. The unfenced brokers keep sending heartbeats.
func (k *losing) pass(d time.Duration) {
	for end := k.now.Add(d); k.now.Before(end); k.now = k.now.Add(time.Second) {
		for _, id := range k.c.activeOf([]kafka.BrokerID{1, 2, 3, 4, 5}) {
			k.heartbeat(int32(id))
		}
		for !k.c.Deadline().After(k.now) {
			if res := k.apply(k.c.Tick(k.now)); res.Survey != nil {
				res.Survey.Start(k.now, time.Second)
				for _, q := range res.Survey.Step(k.now) {
					q.Answer(k.now, k.describe(q.To), nil)
				}
				k.apply(res.Then())
			}
		}
	}
}

func (k *losing) describe(id kafka.BrokerID) *kmsg.DescribeLogDirsResponse {
	d := kmsg.DescribeLogDirsResponseDir{TotalBytes: 2000, UsableBytes: 1000}
	for t := range k.c.Image().Topics() {
		if p, _ := t.Partition(0); p.InISR(id) {
			d.Topics = append(d.Topics, kmsg.DescribeLogDirsResponseDirTopic{Topic: t.Name, Partitions: []kmsg.DescribeLogDirsResponseDirTopicPartition{{Size: 500}}})
		}
	}
	resp := &kmsg.DescribeLogDirsResponse{Dirs: []kmsg.DescribeLogDirsResponseDir{d}}
	extension.Safeguards.SetJSON(&resp.UnknownTags, safeguard.StatusOf(k.c.Image()))
	if k.answer != nil {
		k.answer(id, resp)
	}
	return resp
}

// after checks the replicas of t, and a part of the obstacle.
func (k *losing) after(seconds time.Duration, replicas, obstacle string) {
	k.t.Helper()
	k.pass(seconds * time.Second)
	got, why := fmt.Sprint(k.partition("t", 0).Replicas), safeguard.StatusOf(k.c.Image()).Obstacle
	if got != replicas || !strings.Contains(why, obstacle) || (obstacle == "" && why != "") {
		k.t.Errorf("got the replicas %s and the obstacle %q, want %s and %q", got, why, replicas, obstacle)
	}
}

func (k *losing) move(topic string, to ...int32) {
	k.do(&kmsg.AlterPartitionAssignmentsRequest{AllowReplicationFactorChange: true, Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{
		{Topic: topic, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: to}}}}})
}

// crashLeader lets broker 1 return as the last known leader, which is an unclean election.
func (k *losing) crashLeader() {
	k.gone(1)
	k.register(1, 2, inRack("a"))
	k.heartbeat(1)
}

func (k *losing) failOver() { k.c = New(k.c.opt, k.replayed(), 2, k.c.NextOffset(), k.now) }

func (k *losing) expectLeader(topic string, want kafka.BrokerID) {
	k.t.Helper()
	if got := k.partition(topic, 0).Leader; got != want {
		k.t.Errorf("%s has the leader %d, want %d", topic, got, want)
	}
}

const (
	replaceFile = "cluster/controller/replace.go"
	planFile    = "cluster/replace/plan.go"
)

// safeguardRules has a case for each rule, and the edit that breaks it.
var safeguardRules = []struct {
	name string
	edit mutant.Edit
	run  func(*losing)
}{
	{"WaitFirst", mutant.Edit{replaceFile, `>= wait }`, `>= 0 }`}, func(k *losing) {
		k.after(50, unmoved, "")
		k.after(20, moving, "")
		k.alterISR(1, "t", 0, 1, 4)
		k.after(2, "[1 4]", "")
		if safeguard.NoteKeys(k.c.Image(), safeguard.NotePrefix) != nil {
			k.t.Errorf("notes are left")
		}
	}},
	{"NewControllerWaitsAgain", mutant.Edit{replaceFile, `away[id], now)`, `away[id], time.Unix(1_700_000_000, 0))`}, func(k *losing) {
		k.after(50, unmoved, "")
		k.failOver()
		k.after(50, unmoved, "")
		k.after(20, moving, "")
	}},
	{"StartingIsNotLost", mutant.Edit{replaceFile, `h != nil && h.session`, `h != nil && false`}, func(k *losing) {
		for range 15 {
			k.heartbeat(3, func(r *kmsg.BrokerHeartbeatRequest) { r.WantFence = true })
			k.after(5, unmoved, "")
		}
	}},
	{"OnlyOneBroker", mutant.Edit{replaceFile, `len(ids) > 1:`, `false:`}, func(k *losing) {
		k.create("u", -1, -1, []int32{1, 2})
		k.gone(2)
		k.after(70, unmoved, "More than one broker")
	}},
	{"NotDuringMigration", mutant.Edit{replaceFile, `img.ZkMigration().Running():`, `false:`}, func(k *losing) {
		k.c.opt.Migrates = true
		k.apply(Result{Records: []Record{migrationState(metadata.PreMigration)}})
		k.after(70, unmoved, "migration")
	}},
	{"NotDuringRoll", mutant.Edit{planFile, `case r.rolling:`, `case false:`}, func(k *losing) {
		k.answer = func(from kafka.BrokerID, r *kmsg.DescribeLogDirsResponse) {
			extension.Safeguards.SetJSON(&r.UnknownTags, safeguard.Status{Rolling: from == 2})
		}
		k.after(70, unmoved, "roll")
		k.answer = nil
		k.after(10, moving, "")
	}},
	{"UnknownIsNotFree", mutant.Edit{planFile, `case r.err != nil:`, `case false:`}, func(k *losing) {
		k.answer = func(_ kafka.BrokerID, r *kmsg.DescribeLogDirsResponse) {
			r.ErrorCode = kerr.ClusterAuthorizationFailed.Code
		}
		k.after(70, unmoved, "can't ask broker 1")
	}},
	{"FreeSpace", mutant.Edit{planFile, `l.room(to) < p.Copied():`, `false:`}, func(k *losing) {
		k.answer = func(_ kafka.BrokerID, r *kmsg.DescribeLogDirsResponse) { r.Dirs[0].UsableBytes = 550 }
		k.after(70, unmoved, "lacks free space")
	}},
	{"UploadedBytesNeedNoSpace", mutant.Edit{planFile, `Skipped: skipped`, `Skipped: 0`}, func(k *losing) {
		k.answer = func(_ kafka.BrokerID, r *kmsg.DescribeLogDirsResponse) {
			r.Dirs[0].UsableBytes = 550
			for _, t := range r.Dirs[0].Topics {
				extension.BytesToCopy.Set(&t.Partitions[0].UnknownTags, []byte(`{"bytes":100,"only":true}`))
			}
		}
		k.after(70, moving, "")
	}},
	{"RunningMovesNeedSpace", mutant.Edit{planFile, `disk.Used += max(`, `_ = max(`}, func(k *losing) {
		k.create("u", -1, -1, []int32{1})
		k.move("u", 1, 2, 4)
		k.after(70, unmoved, "lacks free space")
	}},
	{"KeepRacks", mutant.Edit{planFile, `< l.racksOf(p.Replicas):`, `< 0:`}, func(k *losing) {
		k.answer = func(from kafka.BrokerID, r *kmsg.DescribeLogDirsResponse) { r.Dirs[0].IsCordoned = from == 4 }
		k.after(70, unmoved, "fewer racks")
		k.do(givingUp(3))
		k.after(70, unmoved, "fewer racks")
	}},
	{"LeaveOtherMoves", mutant.Edit{planFile, `case !p.Reassigning():`, `case true:`}, func(k *losing) {
		k.move("t", 1, 3, 2)
		k.after(70, "[1 3 2]", "somebody else")
	}},
	{"CancelOnlyOwnMoves", mutant.Edit{"metadata/safeguard/replacement.go", `ok && len(p.Replicas) == len(m.Before)+1 &&`, `true || ok &&`}, func(k *losing) {
		k.after(70, moving, "")
		stale := k.c.Image().Config(safeguard.Notes).Entries[0]
		k.move("t")
		k.move("t", 1, 2)
		k.apply(Result{Records: []Record{note(stale.Name, stale.Value)}}) // Kafka's controller keeps it
		k.heartbeat(3)
		k.alterISR(1, "t", 0, 1, 3)
		k.after(5, "[1 2 3]", "")
	}},
	{"CancelWhenInSync", mutant.Edit{replaceFile, `p.InISR(m.From) &&`, ``}, func(k *losing) {
		k.after(70, moving, "")
		k.failOver()
		k.heartbeat(3)
		k.after(5, moving, "")
		k.alterISR(1, "t", 0, 1, 3)
		k.after(2, unmoved, "")
	}},
	{"DamagedLeader", mutant.Edit{planFile, `!intact ||`, `!intact && false ||`}, func(k *losing) {
		k.answer = func(_ kafka.BrokerID, r *kmsg.DescribeLogDirsResponse) {
			for _, t := range r.Dirs[0].Topics {
				extension.DamagedOffsets.Set(&t.Partitions[0].UnknownTags, []byte("[{}]"))
			}
		}
		k.after(70, unmoved, "last copy")
	}},
	{"UncleanElection", mutant.Edit{planFile, `return unclean ||`, `return unclean && false ||`}, func(k *losing) {
		k.crashLeader()
		k.failOver()
		k.after(70, unmoved, "last copy")
	}},
	{"UncleanElectionBeforeSetting", mutant.Edit{replaceFile, `p.CleanSince > 0 &&`, `false &&`}, func(k *losing) {
		k.setSafeguard(safeguard.ReplaceAfterKey, "-1", "")
		k.crashLeader()
		k.setSafeguard(safeguard.ReplaceAfterKey, "60000", "")
		k.after(70, unmoved, "last copy")
	}},
	{"UncleanElectionDuringMove", mutant.Edit{"cluster/controller/change.go", `|| b.keepsOld {`, `{`}, func(k *losing) {
		k.after(70, moving, "")
		k.crashLeader()
		k.alterISR(1, "t", 0, 1)
		k.alterISR(1, "t", 0, 1, 4)
		k.after(10, moving, "last copy")
		k.move("t", 1, 4)
		k.after(10, "[1 4]", "")
	}},
	{"OtherPlanKeepsLastCopy", mutant.Edit{"cluster/controller/reassign.go", `ch.keepsOld && !containsAll`, `false && !containsAll`}, func(k *losing) {
		k.after(70, moving, "")
		k.crashLeader()
		k.move("t", 4, 1)
		k.after(10, moving, "last copy")
	}},

	{"LeadersReturnToRack", mutant.Edit{"metadata/safeguard/leaders.go", `l[id] < rank &&`, `l[id] < rank && false &&`}, func(k *losing) {
		k.create("u", -1, -1, []int32{1, 3, 4})
		k.setSafeguard(safeguard.LeaderRacksKey, "c, b,a", "")
		k.pass(2 * time.Second)
		k.expectLeader("t", 1)
		k.expectLeader("u", 4)
		k.do(&kmsg.ElectLeadersRequest{})
		k.expectLeader("u", 4)
	}},
	{"LeadersStayInRack", mutant.Edit{"metadata/safeguard/leaders.go", `return l[a] - l[b]`, `return 0`}, func(k *losing) {
		k.setSafeguard(safeguard.LeaderRacksKey, "a", "")
		k.create("u", -1, -1, []int32{4, 2, 1})
		k.expectLeader("u", 2)
		k.gone(2)
		k.expectLeader("u", 1)
		k.gone(1)
		k.expectLeader("u", 4)
	}},
}

func TestSafeguardRules(t *testing.T) {
	for _, r := range safeguardRules {
		t.Run(r.name, func(t *testing.T) { r.run(newLosing(t)) })
	}
}

func TestOperatorTakesOverReplacement(t *testing.T) {
	k := newLosing(t)
	k.after(70, moving, "")
	k.move("t", 1, 4)
	k.heartbeat(3)
	k.alterISR(1, "t", 0, 1, 3)
	k.after(5, moving, "")
}

func TestReplacementsAreReportedWithoutSetting(t *testing.T) {
	k := newLosing(t)
	k.after(70, moving, "")
	k.setSafeguard(safeguard.ReplaceAfterKey, "-1", "")
	if s := safeguard.StatusOf(k.c.Image()); s.On == nil || s.Moves != 1 {
		t.Errorf("got %+v", s)
	}
}

func TestLastBrokerOfRackIsUnregistered(t *testing.T) {
	k := newLosing(t)
	k.do(givingUp(3))
	k.do(givingUp(4))
	k.after(70, unmoved, "fewer racks")
}

func TestLargePartitionBlocksNoOther(t *testing.T) {
	k := newLosing(t)
	k.create("large", -1, -1, []int32{1, 3})
	k.answer = func(_ kafka.BrokerID, r *kmsg.DescribeLogDirsResponse) {
		for _, t := range r.Dirs[0].Topics {
			if t.Topic == "large" {
				t.Partitions[0].Size = 5000
			}
		}
	}
	k.after(70, moving, "large-0 stays")
}

// The broker may choose either directory, and a replica can't use both.
func TestReplicaMustFitOneDisk(t *testing.T) {
	k := newLosing(t)
	k.answer = func(_ kafka.BrokerID, r *kmsg.DescribeLogDirsResponse) {
		r.Dirs[0].UsableBytes = 550
		r.Dirs = append(r.Dirs, kmsg.DescribeLogDirsResponseDir{Dir: "/other", TotalBytes: 2000, UsableBytes: 550})
	}
	k.after(70, unmoved, "lacks free space")
}

func TestManyUncleanElectionsShareOneNote(t *testing.T) {
	k := newLosing(t)
	k.create("u", -1, -1, slices.Repeat([][]int32{{1, 3}}, 1001)...)
	k.crashLeader()
	notes := func() int { return len(safeguard.NoteKeys(k.c.Image(), safeguard.UncleanNote)) }
	k.after(70, unmoved, "last copy")
	if notes() != 1 {
		t.Errorf("got %d notes", notes())
	}
	k.do(&kmsg.DeleteTopicsRequest{Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: new("u")}}, Version: 6})
	k.heartbeat(3)
	k.alterISR(1, "t", 0, 1, 3)
	k.after(2, unmoved, "")
	if notes() != 0 {
		t.Errorf("%d notes are left", notes())
	}
}

// firstError keeps an error that would fail the test.
type firstError struct {
	testing.TB
	err error
}

func (f *firstError) Errorf(format string, args ...any) {
	f.err = cmp.Or(f.err, fmt.Errorf(format, args...))
}

func TestMutants(t *testing.T) {
	var all []mutant.Mutant
	runs := map[string]func(*losing){}
	for _, r := range safeguardRules {
		all, runs[r.name] = append(all, mutant.Mutant{Name: r.name, Rule: r.name, Edits: []mutant.Edit{r.edit}}), r.run
	}
	mutant.Test(t, all, func(name string, _ uint64) error {
		f := &firstError{TB: t}
		runs[name](newLosing(f))
		return f.err
	})
}
