package raftloop

import (
	"bytes"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// fetchInPieces fetches a snapshot with the given contents, size bytes at a time. It returns the
// position after the last piece and the event for raft.
func fetchInPieces(t testing.TB, data []byte, size int) (int, *raft.SnapshotFetched) {
	t.Helper()
	m := memfs.New()
	if err := m.MkdirAll("d"); err != nil {
		t.Fatal(err)
	}
	r := &Replica{opt: Options{FS: m}, dir: "d"}
	id := kafka.OffsetAndEpoch{Offset: 9, Epoch: 1}
	for pos := 0; ; {
		end := min(pos+size, len(data))
		ev, err := r.fetchedChunk(&raft.SnapshotChunk{ID: id, Position: int64(pos), Data: data[pos:end], Last: end == len(data)}, func(*download) error { return nil })
		if err != nil {
			t.Fatal(err)
		}
		pos = end
		if ev == nil {
			continue
		}
		files, err := m.List("d")
		if err != nil {
			t.Fatal(err)
		}
		switch {
		case ev.Err != nil && len(files) > 0:
			t.Errorf("damaged snapshot: %s is left over", files[0].Name())
		case ev.Err == nil && (len(files) != 1 || files[0].Name() != SnapshotName(id)):
			t.Errorf("the directory contains %v", files)
		}
		return pos, ev
	}
}

// TestDownload fetches a snapshot in pieces of multiple sizes. The replica should accept exactly
// what verifySnapshot accepts, and stop at the piece that completes a damaged batch.
func TestDownload(t *testing.T) {
	data := snapshotBytes(t)
	for _, size := range []int{1, 11, 64, 500, len(data)} {
		if _, ev := fetchInPieces(t, data, size); ev.Err != nil {
			t.Errorf("pieces of %d bytes: %v", size, ev.Err)
		}
		for i := range data {
			bad := bytes.Clone(data)
			bad[i] ^= 1
			want := verifyBytes(t, bad)
			end, ev := fetchInPieces(t, bad, size)
			if (ev.Err == nil) != (want == nil) {
				t.Errorf("pieces of %d bytes, byte %d changed: %v, want %v", size, i, ev.Err, want)
			}
			// A corrupt length field (which ends at byte 12 of the batch) can look like a batch
			// that is still incomplete.
			if ev.Err != nil && end == len(data) && size < 64 && i < len(data)/3 && offsetInBatch(data, i) >= 12 {
				t.Errorf("pieces of %d bytes, byte %d changed: noticed only at the end", size, i)
			}
		}
		for end := range len(data) {
			if end > 0 {
				if _, ev := fetchInPieces(t, data[:end], size); ev.Err == nil {
					t.Errorf("pieces of %d bytes: accepted the first %d of %d bytes", size, end, len(data))
				}
			}
		}
	}
}
