package controller

import (
	"testing"
	"time"

	"github.com/highwater/highwater/internal/cluster/liveness"
	"github.com/highwater/highwater/internal/kafka"
)

func TestWithoutImpaired(t *testing.T) {
	var (
		unknown   liveness.Disk
		fast      = liveness.Disk{Probed: true, Lag: time.Millisecond}
		busy      = liveness.Disk{Probed: true, Lag: 300 * time.Millisecond}
		slow      = liveness.Disk{Probed: true, Impaired: true, HasBetterPeer: true, Slow: true, Lag: time.Second}
		full      = liveness.Disk{Impaired: true, HasBetterPeer: true, Full: true}
		onTrial   = liveness.Disk{Probed: true, Impaired: true, HasBetterPeer: true}
		elsewhere = liveness.Disk{ID: kafka.DirectoryID{1, 2, 3}, Impaired: true, HasBetterPeer: true, Full: true}
	)
	f := func(minISR, want string, disks ...liveness.Disk) {
		t.Helper()
		k := newCluster(t, bootstrap(33))
		k.run(1, 2, 3, 4)
		k.create("t", -1, -1, []int32{1, 2, 3, 4}[:len(disks)])
		setTopicConfig(k, "t", "min.insync.replicas", minISR)
		list, p := liveness.Suspects{At: k.now}, k.partition("t", 0)
		for i, d := range disks {
			id := kafka.BrokerID(i + 1)
			d.Logs = true
			if d.ID.IsZero() {
				d.ID = p.Directory(id)
			}
			list.Disks = append(list.Disks, liveness.Disks{Broker: id, Epoch: kafka.BrokerEpoch(k.epoch(int32(id))), Dirs: []liveness.Disk{d}})
		}
		k.c.SetSuspects(list)
		for range 3 {
			k.pass(judgeAgain)
		}
		k.expect("t", 0, want)
		k.checkInvariants(t)
	}
	f("2", "leader=2 epoch=1 replicas=[1 2 3] isr=[2 3]", slow, fast, fast)
	f("2", "leader=1 epoch=1 replicas=[1 2 3] isr=[1 3]", fast, slow, fast)
	f("2", "leader=2 epoch=1 replicas=[1 2 3] isr=[2 3]", full, busy, busy)
	f("2", "leader=1 epoch=1 replicas=[1 2 3] isr=[1 2]", fast, fast, full)
	f("2", "leader=3 epoch=2 replicas=[1 2 3 4] isr=[3 4]", slow, full, fast, fast)
	f("2", "leader=3 epoch=1 replicas=[1 2 3 4] isr=[2 3 4]", slow, unknown, fast, fast)
	// A full leader also hands over if it can't leave the ISR, provided that writes can go on then.
	f("1", "leader=2 epoch=1 replicas=[1 2] isr=[1 2]", full, fast)
	f("2", "leader=1 epoch=0 replicas=[1 2] isr=[1 2]", full, fast)
	f("1", "leader=1 epoch=0 replicas=[1 2] isr=[1 2]", slow, fast)
	f("1", "leader=1 epoch=0 replicas=[1 2] isr=[1 2]", fast, full)

	const unchanged = "leader=1 epoch=0 replicas=[1 2 3] isr=[1 2 3]"
	f("3", unchanged, slow, fast, fast)
	f("1", unchanged, slow, slow, slow)
	f("1", unchanged, full, full, full)
	f("1", unchanged, slow, busy, busy)
	f("1", unchanged, slow, fast, unknown)
	f("1", unchanged, slow, fast, onTrial)
	f("1", unchanged, liveness.Disk{Impaired: true, Slow: true, Lag: time.Second}, fast, fast) // it would not stop fetching
	f("1", unchanged, onTrial, fast, fast)
	f("1", unchanged, elsewhere, fast, fast)
}
