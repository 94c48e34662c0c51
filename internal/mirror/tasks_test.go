package mirror

import (
	"testing"

	"github.com/highwater/highwater/internal/kafka"
)

func TestTasks(t *testing.T) {
	f := flowOf(t)
	equal(t, f.Tasks([]string{"x", "x"}), []Task{{0, 2, false}, {1, 2, false}})
	equal(t, f.Tasks([]string{"", ""}), []Task{{0, 2, false}, {1, 2, false}})
	equal(t, f.Tasks([]string{"", "", "x"}), []Task{{1, 1, false}, {1, 1, false}, {0, 1, false}})
	equal(t, f.Tasks([]string{"x", "y"}), []Task{{0, 1, false}, {1, 1, true}})
	equal(t, f.Tasks([]string{"x", "y", "y"}), []Task{{2, 2, true}, {0, 2, false}, {1, 2, false}})
	equal(t, flowOf(t, "tasks.max=1").Tasks([]string{"x", "x"}), []Task{{0, 1, false}, {1, 1, false}})
}

func TestFingerprint(t *testing.T) {
	plain := flowOf(t).Fingerprint
	equal(t, flowOf(t, "offset.lag.max=1", "topics = .* ,").Fingerprint, plain)
	equal(t, configOf(t).Flow("B", "A").Fingerprint, "")
	for _, line := range []string{"topics=t", "topics.exclude=t", identity, "B.exactly.once.source.support=enabled", "A.consumer.isolation.level=read_uncommitted"} {
		if flowOf(t, line).Fingerprint == plain {
			t.Errorf("%s doesn't change the fingerprint", line)
		}
	}
}

func TestOwners(t *testing.T) {
	owned := make([]int, 4)
	for _, task := range flowOf(t, "tasks.max=3").Tasks([]string{"x", "x", "x", "x"}) {
		for p := range int32(12) {
			if task.Owns(kafka.TopicPartition{Topic: "t", Partition: p}) {
				owned[task.Index]++
			}
		}
	}
	equal(t, owned, []int{4, 4, 4, 0})
}

func TestMustFence(t *testing.T) {
	f := flowOf(t)
	equal(t, []bool{
		f.MustFence(f.TransactionalID(Task{Index: 12}), false), f.MustFence("A-mm2-MirrorHeartbeatConnector-0", true),
		f.MustFence("A-mm2-MirrorHeartbeatConnector-0", false), f.MustFence("A-mm2-MirrorSourceConnector-mine", true), f.MustFence("C-mm2-MirrorSourceConnector-0", true),
	}, []bool{true, true, false, false, false})
}
