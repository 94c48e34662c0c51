package node

import (
	"errors"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/replica/replicatest"
	"github.com/highwater/highwater/internal/schema"
)

// TestLostBeforeReplicas verifies that a node can handle the loss of another broker during its own
// startup, when it has no replicas yet.
func TestLostBeforeReplicas(t *testing.T) {
	d := metadatatest.NewDelta(t)
	image, _ := d.Apply()
	n := &shared{}
	n.image.Store(image)
	w := newBrokerWatch(n, nil, nil)
	w.watched[2] = &watchedBroker{id: 2, epoch: 102, lost: true}
	w.report()
}

// TestReportWaits verifies that lead doesn't wait for a partition on a slow disk. The quorum's
// goroutine calls lead, so it must not block.
func TestReportWaits(t *testing.T) {
	locked, unlock := make(chan struct{}), make(chan struct{})
	o := replicatest.Options(t, 1)
	o.Failed = func(*replica.Replica, error) { // called with the partition's lock held
		close(locked)
		<-unlock
	}
	set := replica.NewSet(o)
	d := metadatatest.NewDelta(t)
	metadatatest.Replay(t, d, metadatatest.Topic(1, "t"), metadatatest.Partition(1, 0, 1, 2))
	image, changes := d.Apply()
	set.Apply(time.Now(), image, changes)
	r, err := set.Lookup("t", 0)
	if err != nil {
		t.Fatal(err)
	}
	n := &shared{}
	n.image.Store(image)
	w := newBrokerWatch(n, nil, nil)
	w.replicas = set
	w.watched[2] = &watchedBroker{id: 2, epoch: 102, lost: true}
	var all sync.WaitGroup
	all.Go(func() { r.Fail(errors.New("slow")) })
	<-locked
	reporting := make(chan struct{})
	all.Go(func() {
		close(reporting)
		w.report()
	})
	<-reporting
	led := make(chan struct{})
	go func() {
		for range 10_000 { // report acquires and releases its locks during this
			w.lead()
			runtime.Gosched()
		}
		close(led)
	}()
	select {
	case <-led:
	case <-time.After(5 * time.Second):
		t.Error("lead waits for the partition")
	}
	close(unlock)
	all.Wait()
	<-led
}

// TestUnfencedBrokerLives verifies that a lost broker no longer counts as lost after it was fenced
// and then unfenced in the same process.
func TestUnfencedBrokerLives(t *testing.T) {
	d := metadatatest.NewDelta(t)
	w := newBrokerWatch(&shared{}, nil, nil)
	k := &watchedBroker{id: 2, epoch: 102, ended: time.Unix(1, 0), lost: true}
	w.watched[2] = k
	f := func(fenced int8, wantLost bool) {
		t.Helper()
		if fenced != 0 {
			r := schema.NewBrokerRegistrationChangeRecord()
			r.BrokerID, r.BrokerEpoch, r.Fenced = 2, 102, fenced
			metadatatest.Replay(t, d, r)
		}
		w.compareLocked(d.Image())
		if k.lost != wantLost || k.ended.IsZero() == wantLost {
			t.Errorf("lost %v, ended %v; want lost %v", k.lost, k.ended, wantLost)
		}
	}
	f(0, true)
	f(1, true)
	f(-1, false)
}
