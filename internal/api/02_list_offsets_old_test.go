package api

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/record/recordtest"
)

func TestListSegments(t *testing.T) {
	w := newWorld(t)
	w.fsys.SetClock(func() time.Time { return w.now })
	w.topic(1, "a", 1, 1, 2)
	f := func(timestamp int64, most int32, err *kerr.Error, want ...int64) {
		t.Helper()
		req := &kmsg.ListOffsetsRequest{ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{
			{Topic: "a", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: timestamp, MaxNumOffsets: most}}},
		}}
		got := call(w, w.ListOffsets, req, kmsg.NewPtrListOffsetsResponse()).Topics[0].Partitions[0]
		if got.ErrorCode != code(err) || !slices.Equal(got.OldStyleOffsets, want) {
			t.Errorf("error %d, offsets %v", got.ErrorCode, got.OldStyleOffsets)
		}
	}
	f(-1, 9, nil, 0)
	rep, err := w.set.Lookup("a", 0)
	if err != nil {
		t.Fatal(err)
	}
	ms := start.UnixMilli()
	for i := range int64(3) { // only the times of the files count, not those of the records
		w.now = time.UnixMilli(ms + i*1000)
		w.produce(produceOf(9, 1, to{1, "a", 0, recordtest.Batch(t, recordtest.Plain(), ms, "x", "y")}))
		if _, err := rep.Log().Seal(w.now); err != nil {
			t.Fatal(err)
		}
	}
	w.now = w.now.Add(time.Minute)
	w.replicate("a", 0, 2, 4)
	f(-1, 1, nil, 4) // the high watermark
	w.replicate("a", 0, 2, 6)
	f(-1, 1, nil, 6)
	f(-1, 9, nil, 6, 4, 2, 0)
	f(-1, 0, nil)
	f(-2, 9, nil, 0)
	f(ms+1500, 9, nil, 2, 0)
	f(ms-1, 9, nil)
	f(ms, 9, nil, 0)
	f(ms+2500, 2, nil, 6, 4) // the empty active segment counts too
	f(ms+90_000, 1, nil, 6)
	f(-3, 1, kerr.UnsupportedVersion)
	f(-1, -1, kerr.UnknownServerError)
	w.lead(1, 0, 2)
	f(-1, 1, kerr.NotLeaderOrFollower)
}
