package replica

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/border"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/testkit/must"
)

// A former leader asks where its last epoch ends. That may be within a gap.
func TestFollowerLearnsEpochsInGaps(t *testing.T) {
	n := newReplica{newWorld(t), t}
	n.led(2, 3)
	for range 3 {
		n.elect(3)
		n.elect(2)
	}
	history := []logfile.EpochStart{{Epoch: 0, Start: 0}, {Epoch: 1, Start: 2}, {Epoch: 2, Start: 8}, {Epoch: 3, Start: 9}, {Epoch: 4, Start: 30}}
	for _, b := range []logfile.EpochStart{{Epoch: 1, Start: 4}, {Epoch: 3, Start: 12}} {
		records := batch(t, 3, t0.UnixMilli(), -1, 0)
		binary.BigEndian.PutUint64(records, uint64(b.Start))
		binary.BigEndian.PutUint32(records[12:], uint32(b.Epoch))
		at, _ := n.get("a", 0).Position()
		must.Succeed(t, n.get("a", 0).AppendFetched(t0, at, Fetched{
			Records: records, HighWatermark: 50, Border: border.Source{Offset: 40, Sent: true}, GapEpochs: history,
		}))
	}
	n.restart()
	n.elect(3)
	var ends []kafka.Offset
	for epoch := range kafka.LeaderEpoch(4) {
		_, end := n.log().EndOffsetForEpoch(epoch)
		ends = append(ends, end)
	}
	if want := []kafka.Offset{2, 8, 9, 15}; !slices.Equal(ends, want) {
		t.Errorf("the epochs end at %v, want %v", ends, want)
	}
	if got := n.log().GapEpochs(3); !slices.Equal(got, history[2:4]) {
		t.Errorf("its own followers would get %v", got)
	}
}
