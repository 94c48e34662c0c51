package kubernetes

import (
	"errors"
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/safety"
)

func (w *world) outdate() {
	for _, p := range w.pods {
		p.Metadata.Labels["controller-revision-hash"] = "old"
	}
}

func TestRestarts(t *testing.T) {
	f := func(nodes int, wantError, wantChanges string, change func(*world)) {
		t.Helper()
		w := newWorld(t, nodes)
		w.addTopic("orders", max(nodes-1, 1), series(0, nodes)...)
		w.state[minISRKey] = w.release.settings()[minISRKey]
		w.outdate()
		change(w)
		w.job("finish", wantError, wantChanges)
	}
	const all = "restart k-2; leaders 2; restart k-1; leaders 1; restart k-0; leaders 0"
	f(3, "", all, func(*world) {})
	f(3, "", "restart k-1; leaders 1; restart k-0; leaders 0; restart k-2; leaders 2", func(w *world) { w.leader = 2 })
	f(1, "", "restart k-0; leaders 0", func(*world) {})
	f(2, "", "restart k-1; leaders 1; restart k-0; leaders 0", func(*world) {})

	f(3, "orders-0 is not in sync", "", func(w *world) { w.cluster.Partitions[0].ISR = []kafka.BrokerID{0, 1} })
	f(3, "voter 1 has not caught up", "", func(w *world) { w.cluster.Voters[1].Live = false })
	f(3, "broker 1 is not in service", "", func(w *world) { w.cluster.Brokers[1].Live = false })
	f(3, "pod k-0 has not stopped yet", "", func(w *world) { w.pods[0].Metadata.DeletionTimestamp = "now" })
	f(3, "pod k-2 is not ready", "", func(w *world) { w.pods = w.pods[:2] })
	f(3, "lone-0 would go offline", "", func(w *world) { w.addTopic("lone", 1, 2) })
	f(3, "upgrade.restart=evenIfUnreplicated", "", func(w *world) { w.addTopic("pair", 2, 1, 2) })
	f(3, "", all, func(w *world) { w.addTopic("lone", 1, 2); w.goal.Restart = evenIfUnreplicated })
	twoZones := kafka.RackRule{Min: 2, Racks: map[kafka.BrokerID]string{0: "a", 1: "a", 2: "b"}}
	f(3, "upgrade.restart=evenIfUnreplicated", "", func(w *world) { w.cluster.Racks = twoZones })
	f(3, "", all, func(w *world) { w.cluster.Racks, w.goal.Restart = twoZones, evenIfUnreplicated })
	f(3, "not in sync", "restart k-2; restart k-1; restart k-0", func(w *world) { w.cluster.Partitions[0].ISR, w.goal.Restart = nil, allAtOnce })

	// A pod that doesn't run goes first. One that is only not ready may still vote.
	f(3, "", "restart k-1; leaders 1; restart k-2; leaders 2; restart k-0; leaders 0", func(w *world) { w.pods[1].Status.ContainerStatuses = nil })
	f(3, "would lose their majority", "", func(w *world) {
		w.pods[1].Status.Phase, w.pods[1].Status.ContainerStatuses, w.cluster.Voters[2].Live = "Unknown", nil, false
	})
	f(3, "would lose their majority", "", func(w *world) {
		w.pods[1].Status.ContainerStatuses[0].Ready, w.cluster.Voters[2].Live = false, false
	})
}

// A job outlives the timeout of Helm. It must not apply its goal to the next upgrade.
func TestLaterUpgrade(t *testing.T) {
	w := newWorld(t, 3)
	w.goal.Restart = allAtOnce
	w.pods[2].Metadata.Labels["controller-revision-hash"] = "old"
	w.onRestart = func() {
		w.upgrades, w.onRestart = w.upgrades+1, nil
		w.outdate()
	}
	w.job("finish", "the StatefulSet k has changed since this job began", "restart k-2")
}

// A drain may evict the job's pod at any time.
func TestEvictedJob(t *testing.T) {
	w := newWorld(t, 3)
	w.jobUID, w.state[minISRKey] = "first", "2"
	w.outdate()
	w.onRestart = func() { w.noConnection = errors.New("evicted") }
	w.job("finish", "evicted", "restart k-2")
	w.onRestart, w.noConnection = nil, nil
	w.job("finish", "", "leaders 2; restart k-1; leaders 1; restart k-0; leaders 0")

	w.upgrades++
	w.outdate()
	w.job("finish", "has changed since this job began", "")
	w.jobUID = "second"
	w.job("finish", "", "restart k-2; leaders 2; restart k-1; leaders 1; restart k-0; leaders 0")
}

func TestLostState(t *testing.T) {
	w := newWorld(t, 3)
	w.pods[2].Status.ContainerStatuses = nil
	w.job("finish", "pod k-2 is not ready", "")
	if w.state[clusterIDKey] != "the-id" {
		t.Errorf("the state is %v", w.state)
	}
}

func TestRestartsLikeRoll(t *testing.T) {
	w := newWorld(t, 3)
	w.state[minISRKey] = "2"
	w.pods[2].Metadata.Labels["controller-revision-hash"] = "old"
	w.job("finish", "", "restart k-2; leaders 2")
	const step = "1s" // the pause after each change
	if want := []string{"announce 2", step, safety.LeadAfter.String(), safety.RestartPause.String(), step}; !slices.Equal(w.pacing, want) {
		t.Errorf("got %q, want %q", w.pacing, want)
	}
}

func TestEvictedBrokerLingers(t *testing.T) {
	const key = "highwater.controlled.shutdown.linger.ms"
	w := newWorld(t, 3)
	if got := w.release.nodeProperties(0, place{}, secrets{})[key]; got != "1200" {
		t.Errorf("%s is %q", key, got)
	}
}
