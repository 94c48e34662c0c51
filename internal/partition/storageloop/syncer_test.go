package storageloop

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/replica/replicatest"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
)

// heldSyncs is a broker that leads 10 partitions with flush.messages=1. Each round of syncs waits
// for a value from pass.
type heldSyncs struct {
	*Syncer
	t    *testing.T
	set  *replica.Set
	pass chan struct{}

	mu     sync.Mutex
	rounds []int // the number of leaders in each round that has begun
}

func newHeldSyncs(t *testing.T) *heldSyncs {
	h := &heldSyncs{Syncer: NewSyncer(), t: t, pass: make(chan struct{})}
	o, config := replicatest.Options(t, 1), storage.DefaultConfig()
	config.FlushMessages = 1
	o.Config = func(*metadata.Image, string) replica.TopicConfig { return replica.TopicConfig{Log: config, MinISR: 1} }
	o.Sync = h.Add
	o.Parallel = func(n int, f func(int)) {
		h.mu.Lock()
		h.rounds = append(h.rounds, n)
		h.mu.Unlock()
		<-h.pass
		Parallel(n, f)
	}
	delta := metadatatest.NewDelta(t)
	metadatatest.Replay(t, delta, metadatatest.Topic(1, "t"))
	for p := range int32(10) {
		metadatatest.Replay(t, delta, metadatatest.Partition(1, p, 1))
	}
	image, _ := delta.Apply()
	if err := o.Dirs[0].Begin(); err != nil {
		t.Fatal(err)
	}
	o.Dirs[0].Loaded()
	h.set = replica.NewSet(o)
	h.set.Start(time.Now(), image)
	return h
}

func (h *heldSyncs) leader(partition int32) *replica.Replica {
	r, err := h.set.Lookup("t", partition)
	if err != nil {
		h.t.Fatal(err)
	}
	return r
}

// write appends a record to each partition, one after the other.
func (h *heldSyncs) write(partitions ...int32) {
	for _, p := range partitions {
		r, now := h.leader(p), time.Now()
		batch := recordtest.Batch(h.t, record.DefaultBatchOptions(0), now.UnixMilli(), "v")
		v := recordtest.Validate(h.t, batch, r.Log().Config().Validation(r.Partition(), record.Client, now))
		if _, err := r.Append(now, v, replica.AppendOptions{Origin: record.Client, Since: kafka.NoLeaderEpoch}, nil); err != nil {
			h.t.Fatal(err)
		}
		v.Release()
		synctest.Wait()
	}
}

func (h *heldSyncs) want(when string, rounds []int, committed int) {
	h.t.Helper()
	synctest.Wait()
	sum := 0
	for p := range int32(10) {
		sum += int(h.leader(p).HighWatermark())
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if !slices.Equal(h.rounds, rounds) || sum != committed {
		h.t.Errorf("%s: the rounds are %v and %d records are committed, want %v and %d", when, h.rounds, sum, rounds, committed)
	}
}

func TestLeadersShareNextSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHeldSyncs(t)
		h.write(0, 1, 2, 3)
		h.want("during the first sync", []int{1}, 0)
		h.pass <- struct{}{}
		h.want("after it", []int{1, 3}, 1)
		go func() {
			time.Sleep(time.Minute)
			close(h.pass)
		}()
		h.Stop()
		h.want("after Stop", []int{1, 3}, 4)
		h.write(4)
		h.want("with a write after Stop", []int{1, 3}, 4)
	})
}

// TestSlowSyncIsLeftBehind has rounds that don't end. Others should begin, but only a few.
func TestSlowSyncIsLeftBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHeldSyncs(t)
		for p := range int32(slowRounds + 3) {
			h.write(p)
			time.Sleep(2 * roundPatience)
		}
		begun := slices.Repeat([]int{1}, slowRounds+1)
		h.want("with a hung disk", begun, 0)
		close(h.pass)
		h.want("after it has answered", append(begun, 2), slowRounds+3)
		h.Stop()
	})
}
