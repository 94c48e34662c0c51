package maintain

import (
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/cli/admin"
	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// Brokers 1 and 2 doubt the same intact batch, so neither serves it to the other. They wait for
// broker 3, which is stopped. Each case follows one advice to its end.
func TestDoubtWaitsForStoppedBroker(t *testing.T) {
	t.Parallel()
	f := func(name string, wayOut func(v, third *clitest.Node)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			v, third := startWithDoubt(t)
			wayOut(v, third)
			wait.For(t, "the end of both doubts", func() error {
				if out := v.Await("Examined", RunDoctor, "--watch", "1ms"); strings.Contains(out, "damaged") {
					return errors.New(out)
				}
				return nil
			})
			reader := application(t, v.Addr, "shop", kgo.ConsumeTopics("t"))
			var all []*kgo.Record
			for len(all) < 3 {
				fetches := reader.PollFetches(t.Context())
				must.Succeed(t, fetches.Err())
				all = append(all, fetches.Records()...)
			}
			if r := all[1]; r.Offset != 1 || r.LeaderEpoch != restoredEpoch {
				t.Errorf("the second record has offset %d and leader epoch %d", r.Offset, r.LeaderEpoch)
			}
		})
	}
	// The controller counts a doubting replica as damaged, so it refuses without --accept-loss.
	giveUp := func(v *clitest.Node) {
		v.Expect("no longer registered", unregister, "--id", "3", "--accept-loss")
		if p, _ := v.Image().Topic("t").Partition(0); !p.HasReplica(3) {
			v.T.Fatalf("the replicas are %v", p.Replicas)
		}
	}
	f("start", func(_, third *clitest.Node) { third.Resume() })
	f("unregister", func(v, _ *clitest.Node) { giveUp(v) })
	// After a restore, a broker that isn't registered may only be late. So it still counts.
	f("unregister while deletions are held", func(v, _ *clitest.Node) {
		v.Expect("Completed", admin.RunConfigs, "--alter", "--entity-type", "brokers", "--entity-default", "--add-config", "highwater.recovery.hold.deletions=true")
		giveUp(v)
		if out := v.Await("reassign the partition without it", RunDoctor, "--watch", "1ms"); strings.Contains(out, "--accept-loss") {
			v.T.Errorf("doctor advises to unregister the broker again:\n%s", out)
		}
		plan := tooltest.WriteIn(v.T, v.T.TempDir(), "plan.json", `{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[1,2]}]}`)
		v.Expect("Successfully started", admin.RunReassignPartitions, "--execute", "--reassignment-json-file", plan)
	})
}

const restoredEpoch = 400

// longSilence keeps a busy machine from looking like a failed broker.
const longSilence = "highwater.failure.detection.silence.ms=8000"

// startWithDoubt returns broker 1 and the stopped broker 3, once the repairs wait for that one.
func startWithDoubt(t *testing.T) (v, third *clitest.Node) {
	const scrub = "highwater.scrub.interval.ms=100"
	v = clitest.Start(t, scrub, longSilence)
	second := v.StartBroker(2, scrub)
	third = v.StartBroker(3, scrub)
	v.Expect("Created", admin.RunTopics, "--create", "--topic", "t", "--replica-assignment", "1:2:3")
	writer := application(t, v.Addr, "shop")
	for range 3 {
		writeOne(t, writer, "t")
	}
	writer.Close()
	for _, n := range []*clitest.Node{third, second, v} {
		n.Stop()
		raiseSecondEpoch(t, filepath.Join(n.Dir, "t-0"))
	}
	v.Resume()
	second.Resume()
	wait.For(t, "two repairs that wait for broker 3", func() error {
		out := v.Await("Examined", RunDoctor, "--watch", "1ms")
		if strings.Count(out, "broker 3: it is not running") != 2 || !strings.Contains(out, "--id 3 --accept-loss") {
			return errors.New(out)
		}
		return nil
	})
	return v, third
}

// raiseSecondEpoch makes a log look as if it was restored under older metadata, and then written to
// in a lower epoch. It has no header index, like one of Kafka's.
func raiseSecondEpoch(t *testing.T, dir string) {
	const epochAt = record.LogOverhead // the checksum doesn't cover the epoch
	name := filepath.Join(dir, logfile.SegmentName(0, logfile.LogSuffix))
	data, err := os.ReadFile(name)
	must.Succeed(t, err)
	_, rest, err := record.Next(data)
	must.Succeed(t, err)
	binary.BigEndian.PutUint32(rest[epochAt:], restoredEpoch)
	must.Succeed(t, os.WriteFile(name, data, 0o644))
	must.Succeed(t, os.Remove(filepath.Join(dir, logfile.SegmentName(0, logfile.HeaderIndexSuffix))))
}
