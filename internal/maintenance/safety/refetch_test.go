package safety

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
)

func TestRefetch(t *testing.T) {
	type description = kmsg.DescribeQuorumResponseTopicPartition
	// voters has a letter for each voter from ID 1: L leads, f fetches, b fetches but is behind,
	// and d has died just before the first description. Voter 1 asks.
	f := func(voters string, change func(round int32, q *description), want string) {
		t.Helper()
		r := Refetch{ID: 1, Directory: kafka.DirectoryID{1}, Epoch: 5, Committed: 40}
		var err error
		for round := range int32(3) {
			now := 10_000 + 500*int64(round)
			q := &description{LeaderID: int32(strings.Index(voters, "L") + 1), LeaderEpoch: 5, HighWatermark: 40}
			for i, state := range voters {
				v := replicaState{ReplicaID: int32(i + 1), LastFetchTimestamp: now, LastCaughtUpTimestamp: now}
				switch state {
				case 'd':
					v.LastFetchTimestamp, v.LastCaughtUpTimestamp = 9_999, 9_999
				case 'b':
					v.LastCaughtUpTimestamp = -1
				}
				q.CurrentVoters = append(q.CurrentVoters, v)
			}
			if change != nil {
				change(round, q)
			}
			if err = r.Add(q); err == nil && round < 2 {
				t.Errorf("%s: safe after %d descriptions", voters, round+1)
			}
		}
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %s", voters, err, want)
		}
	}
	const safe = "<nil>"
	f("dLf", nil, safe)
	f("ddLff", nil, safe)
	f("dL", nil, "only 1 of 2")
	f("dLd", nil, "only 1 of 3")
	f("dLb", nil, "only 1 of 3")
	f("fLd", nil, "only 1 of 3")
	f("dLfd", nil, "only 2 of 4")
	f("Lff", nil, "has this node's ID")
	f("dLf", func(round int32, q *description) { q.LeaderEpoch += round / 2 }, "only 1 of 3")
	f("dLd", func(_ int32, q *description) { q.HighWatermark = -1 }, "only 1 of 3")
	f("dLf", func(_ int32, q *description) { q.LeaderEpoch = 4 }, "epoch 4 is below")
	f("dLf", func(_ int32, q *description) { q.HighWatermark = 39 }, "high watermark 39")
	f("dLf", func(_ int32, q *description) { q.CurrentVoters[0].ReplicaID = 9 }, "not among")
	f("dLf", func(_ int32, q *description) { q.CurrentVoters[0].ReplicaDirectoryID[0] = 2 }, "not among")
	f("dLf", func(_ int32, q *description) { q.CurrentVoters[0].ReplicaDirectoryID[0] = 1 }, safe)
}
