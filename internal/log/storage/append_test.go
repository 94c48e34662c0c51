package storage

// This test verifies that a follower fetching many batches at once ends up with the same segment
// files as the leader, which appended the batches one at a time.

import (
	"bytes"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

func TestFollowerRollsLikeLeader(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	c := DefaultConfig()
	c.SegmentBytes = 5000
	leaderFS, followerFS := memfs.New(), memfs.New()
	_, leader := faultLog(t, leaderFS, c)
	_, follower := faultLog(t, followerFS, c)
	now := time.UnixMilli(1000)
	for range 300 {
		b := recordtest.Batch(t, recordtest.Plain(), 1000, strings.Repeat("v", rng.IntN(900)))
		v := recordtest.Validate(t, b, leader.Config().Validation(leader.Partition(), record.Client, now))
		if _, err := leader.AppendAsLeader(v, LeaderAppend{Now: now, LeaderEpoch: 1}); err != nil {
			t.Fatal(err)
		}
		v.Release()
	}
	for follower.EndOffset() < leader.EndOffset() {
		s, err := leader.Read(follower.EndOffset(), rng.IntN(20_000), true, leader.EndOffset())
		if err != nil {
			t.Fatal(err)
		}
		b := make([]byte, s.Len())
		if _, err := s.ReadAt(b, 0); err != nil {
			t.Fatal(err)
		}
		s.Release()
		v := recordtest.Validate(t, b, record.Options{Origin: record.Replica, LeaderEpoch: 1})
		first, last := v.FirstOffset, v.LastOffset
		a, err := follower.AppendAsFollower(v, now)
		if err != nil || a.FirstOffset != first || a.LastOffset != last || a.MaxTimestamp != 1000 {
			t.Fatalf("%+v, %v; want %d to %d", a, err, first, last)
		}
		v.Release()
	}
	if leader.Segments() < 20 {
		t.Errorf("only %d segments", leader.Segments())
	}
	files, others := contents(t, leaderFS, leader.Path()), contents(t, followerFS, follower.Path())
	for name, b := range files {
		if other, ok := others[name]; strings.HasSuffix(name, ".log") && (!ok || !bytes.Equal(b, other)) {
			t.Errorf("%s has %d bytes at the leader; the follower has %d, or other ones (%v)", name, len(b), len(other), ok)
		}
	}
	if len(files) != len(others) {
		t.Errorf("%d files and %d", len(files), len(others))
	}
}
