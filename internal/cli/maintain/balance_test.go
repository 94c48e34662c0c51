package maintain

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/cluster/balance"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
	"github.com/highwater/highwater/internal/maintenance/safety"
)

// crowdedView has three brokers. The first two have all replicas of four partitions of each topic.
// "fragile" needs more replicas in sync than it has.
func crowdedView() *clusterView {
	v := &clusterview.View{Index: map[kafka.TopicPartition]int{}}
	v.Brokers, v.Voters = []safety.Broker{{ID: 1, Live: true}, {ID: 2, Live: true}, {ID: 3, Live: true}}, []safety.Voter{{ID: 9, Live: true}}
	for _, topic := range []string{"fragile", "sound"} {
		for i := range int32(4) {
			ids := []kafka.BrokerID{kafka.BrokerID(1 + i%2), kafka.BrokerID(2 - i%2)}
			p := safety.Partition{ID: kafka.TopicPartition{Topic: topic, Partition: i}, Leader: ids[0], Replicas: ids, ISR: ids, MinISR: 2}
			if topic == "fragile" {
				p.MinISR = 3
			}
			v.Index[p.ID], v.Partitions = len(v.Partitions), append(v.Partitions, p)
		}
	}
	return &clusterView{v}
}

func TestBalancePlans(t *testing.T) {
	f := func(args, want string) {
		t.Helper()
		_, got, _ := tooltest.Call(t, func(e *tool.Env) int {
			b, err := newBalancer(newMaintenance(e))
			if err != nil {
				t.Fatal(err)
			}
			v := crowdedView()
			moves, err := b.plan(v)
			var copied, reasons []string
			for _, m := range moves {
				if slices.Contains(m.Replicas, 3) {
					copied = append(copied, m.Partition.Topic)
				}
			}
			for _, r := range safety.Reassign(&v.Cluster, moves).Reasons {
				reasons = append(reasons, string(r.Kind))
			}
			e.Printf("%v %v %v %v", slices.Compact(copied), slices.Compact(reasons), len(b.report.Skipped) > 0, err)
			return 0
		}, strings.Fields(args+" --yes")...)
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", args, got, want)
		}
	}
	f("", "[sound] [] true <nil>")
	f("--force", "[fragile sound] [no-writes] false")
	f("--topic sound", "[sound] [] false")
	f("--exclude-broker 3", "[] [] false")
	f("--topic sound --replication-factor 3", "[sound] [] false")
	f("--topic sound --replication-factor 1", "[] [few-copies] false")
	f("--topic fragile --replication-factor 3", "[fragile] [no-writes] false")
	f("--topic sound --replication-factor 3 --exclude-broker 3", "at most 2 replicas")
	f("--topic sond", `"sond" does not exist`)
}

func TestLowerFactorLowersTheDefaultMinISR(t *testing.T) {
	v := crowdedView()
	p := &v.Partitions[4]
	p.Replicas, p.ISR = []kafka.BrokerID{1, 2, 3}, []kafka.BrokerID{1, 2, 3}
	p.SetMinISR(kafka.DefaultMinISR, []kafka.MinISR{kafka.DefaultMinISR})
	for _, n := range []int{1, 2} {
		got := safety.Reassign(&v.Cluster, []safety.Move{{Partition: p.ID, Replicas: p.Replicas[:n]}})
		stops := slices.ContainsFunc(got.Risks, func(r safety.Risk) bool { return slices.Contains(r.NoWrites, p.ID.String()) })
		if got.Has(safety.FewCopies) != (n == 1) || got.Safe != (n == 2) || stops || strings.Contains(fmt.Sprint(got.Unchecked), "sound falls to 1") != (n == 2) {
			t.Errorf("factor %d: %+v", n, got)
		}
	}
}

// Broker 3 has disks of 600 and 60 MB, and gets replicas of 20 MB, four at a time.
func TestNewReplicasSpareASmallDisk(t *testing.T) {
	v, m := crowdedView(), &mover{chosenDirs: map[newReplica]string{}}
	v.Reports = map[kafka.BrokerID]*clusterview.Report{3: {Volumes: []balance.Volume{
		{Disk: balance.Disk{Capacity: 60e6}, Dirs: []string{"/small"}}, {Disk: balance.Disk{Capacity: 600e6}, Dirs: []string{"/large"}},
	}}}
	var moves []safety.Move
	for i, p := range v.Partitions {
		v.Partitions[i].Size, moves = 20e6, append(moves, safety.Move{Partition: p.ID, Replicas: []kafka.BrokerID{1, 3}})
	}
	v.Reports[3].Volumes[1].Used = 100e6
	var got []string
	for some := range slices.Chunk(moves, 4) {
		for _, d := range m.dirRequests(v, some)[3].Dirs {
			got = append(got, fmt.Sprint(d.Dir, d.Topics[0].Partitions))
		}
	}
	if want := "[/large[0 1 2 3] /small[0] /large[1 2 3]]"; fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
}

// The emptiest disk would get them all, and their traffic. The broker deals them out.
func TestTinyReplicasAreLeftToTheBroker(t *testing.T) {
	v, m := crowdedView(), &mover{chosenDirs: map[newReplica]string{}}
	v.Reports = map[kafka.BrokerID]*clusterview.Report{3: {Volumes: []balance.Volume{
		{Disk: balance.Disk{Capacity: 1e12, Used: 10e9}, Dirs: []string{"/a"}}, {Disk: balance.Disk{Capacity: 1e12, Used: 11e9}, Dirs: []string{"/b"}},
	}}}
	var moves []safety.Move
	for i, p := range v.Partitions {
		v.Partitions[i].Size, moves = int64(i)*1e6, append(moves, safety.Move{Partition: p.ID, Replicas: []kafka.BrokerID{1, 3}})
	}
	if req := m.dirRequests(v, moves)[3]; req != nil {
		t.Errorf("got %v", req.Dirs)
	}
}

func TestMoveDirs(t *testing.T) {
	t.Parallel()
	node := clitest.Start(t, "log.dirs={DIR}/data,{DIR}/other")
	node.Create("a")
	dirs := []string{node.Dir, filepath.Join(filepath.Dir(node.Dir), "other")}
	if _, err := os.Stat(filepath.Join(dirs[0], "a-0")); err != nil {
		slices.Reverse(dirs)
	}
	node.Expect("Moved 1 replica", func(e *tool.Env) int {
		return runMaintenance(e, func(m *maintenance) error {
			b, err := newBalancer(m)
			if err == nil {
				err = b.connect()
			}
			if err != nil {
				return err
			}
			v, err := b.view(false)
			if err != nil {
				return err
			}
			if planned, err := b.planDirs(v, nil); err != nil || v.Brokers[0].Disk.Capacity == 0 || planned != nil {
				return fmt.Errorf("on one disk %+v, the plan is %v: %w", v.Brokers[0].Disk, planned, err)
			}
			return b.moveDirs(v, []dirMove{{Broker: 1, Topic: "a", From: dirs[0], To: dirs[1]}})
		})
	}, "--throttle", "50000000")
	if _, err := os.Stat(filepath.Join(dirs[1], "a-0")); err != nil {
		t.Error(err)
	}
}

func TestForecastFollowsTheRecentRate(t *testing.T) {
	var past forecast
	now := workLeft{bytes: 7000, moves: 1}
	f := func(seconds int, rate int64, want string) {
		t.Helper()
		var got string
		for range seconds {
			now.at, now.bytes = now.at+time.Second, now.bytes-rate
			got = fmt.Sprintln(past.add(now))
		}
		if !strings.Contains(got, want) {
			t.Errorf("at %v: got %s, want %s", now.at, got, want)
		}
	}
	f(60, 100, "about 10s left false")
	f(40, 10, "about 1m0s left false")
	f(11, 0, "false")
	f(1, 0, " true")
	f(1, 10, "left false")
}

// withBalancer returns what f prints.
func withBalancer(t *testing.T, args string, f func(*balancer) error) string {
	_, out, _ := tooltest.Call(t, func(e *tool.Env) int {
		b, err := newBalancer(newMaintenance(e))
		if err == nil {
			err = f(b)
		}
		if err != nil {
			t.Error(err)
		}
		return 0
	}, strings.Fields(args)...)
	return out
}

// No plan can skip a move that has begun.
func TestBalanceEndsBesideHarmfulMove(t *testing.T) {
	v := crowdedView()
	v.Brokers = append(v.Brokers, safety.Broker{ID: 4, Live: true})
	p := &v.Partitions[0] // its next leader needs three in sync, and broker 3 is behind
	p.Replicas, p.Adding, p.Removing = []kafka.BrokerID{2, 3, 4, 1}, []kafka.BrokerID{4}, []kafka.BrokerID{1}
	p.MinISR, p.NextMinISR = 2, 3
	withBalancer(t, "--topic sound", func(b *balancer) error {
		moves, err := b.plan(v)
		if len(moves) == 0 || b.report.Skipped != nil || !safety.Reassign(&v.Cluster, moves).Has(safety.NoWrites) {
			t.Errorf("moves %v, skipped %v", moves, b.report.Skipped)
		}
		return err
	})
}

func TestPlanNamesDeletedReplicas(t *testing.T) {
	got := withBalancer(t, "--topic sound --replication-factor 1", func(b *balancer) error {
		v := crowdedView()
		moves, err := b.plan(v)
		if err != nil {
			return err
		}
		return b.printPlan(v, moves)
	})
	if !strings.Contains(got, "sound-0: [1 2] -> [1] (deletes 1 replica)") {
		t.Error(got)
	}
}
