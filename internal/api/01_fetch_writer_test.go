package api

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// A writer wakes the fetches that wait. It must not read the log for them.
func TestWaitingFetchMakesNoWriterRead(t *testing.T) {
	for _, minBytes := range []int32{1, 1000} {
		w := newWorld(t)
		w.topic(1, "a", 1, 1)
		req := fetchReq(12, from{1, "a", 0, 0, 0})
		req.MaxWaitMillis, req.MinBytes = 500, minBytes
		r, p := w.begin(w.Fetch, req)
		w.fsys.SetFault(func(op memfs.Op) error {
			if op.Kind == memfs.OpRead {
				t.Errorf("with a minimum of %d bytes, the writer reads %s", minBytes, op.Name)
			}
			return nil
		})
		w.fill(to{1, "a", 0, nil}, "x")
		w.fsys.SetFault(nil)
		finish(r, p)
	}
}

func TestStalledDirectoryRefusesClients(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", 1, 1)
	waits, part := w.set.Dirs()[0].Waits(), from{1, "a", 0, 0, 0}
	waits.SetStalled(true, false)
	w.fill(to{1, "a", 0, nil}, "x")
	for version, want := range map[int16]*kerr.Error{5: kerr.NotLeaderOrFollower, 6: kerr.KafkaStorageError} {
		if got := w.fetch(fetchReq(version, part)).Topics[0].Partitions[0].ErrorCode; got != want.Code {
			t.Errorf("Fetch %d: code %d, want %v", version, got, want)
		}
	}
	for version, want := range map[int16]*kerr.Error{2: kerr.NotLeaderOrFollower, 3: kerr.KafkaStorageError} {
		search := kmsg.NewListOffsetsRequestTopicPartition()
		err := w.listOffset(version, replica.Reader{Follower: -1}, "a", &search, new(kmsg.ListOffsetsResponseTopicPartition))
		if kerr.Code(err) != want.Code {
			t.Errorf("ListOffsets %d: %v, want %v", version, err, want)
		}
	}
	patient := fetchReq(12, part)
	patient.MaxWaitMillis = 500
	r, p := w.begin(w.Fetch, patient)
	if p == nil {
		t.Error("the fetch doesn't wait, so its consumer would spin")
	}
	finish(r, p)

	waits.SetStalled(false, true)
	for version, want := range map[int16]*kerr.Error{3: kerr.NotLeaderOrFollower, 4: kerr.KafkaStorageError} {
		if got := w.produce(produceOf(version, 1, to{1, "a", 0, batchOf(t, "y")})).Topics[0].Partitions[0].ErrorCode; got != want.Code {
			t.Errorf("Produce %d: code %d, want %v", version, got, want)
		}
	}
	waits.SetStalled(false, false)
	w.fill(to{1, "a", 0, nil}, "z")
	if got := summary(t, w.fetch(fetchReq(12, part))); got != "a-0[x,z]2" {
		t.Errorf("after the stall: %s", got)
	}
}
