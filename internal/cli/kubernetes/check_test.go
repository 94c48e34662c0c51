package kubernetes

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
)

func TestCheckValues(t *testing.T) {
	f := func(want string, change func(*world)) {
		t.Helper()
		w := newWorld(t, 3)
		change(w)
		w.job("check", want, "")
	}
	f("unknown key log.retention.hour", func(w *world) { w.release.Config = map[string]any{"log.retention.hour": 24} })
	f("tls.secret must exist", func(w *world) { w.release.TLS = true })
	f("", func(w *world) { w.want(5) })
	f("num.partitions", func(w *world) { w.release.Config = map[string]any{"num.partitions": 0} })
	f("num.partitions", func(w *world) {
		w.release.Separate, w.goal.ControllerConfig = true, map[string]any{"num.partitions": 0}
	})
	f("controllers.separate can't change", func(w *world) { w.release.Separate = true })
	f("clusterDomain can't change", func(w *world) { w.release.Domain = "other" })
	f("nodes with SSL can't talk to nodes with PLAINTEXT", func(w *world) { w.installed.TLS = true })
	f("", func(w *world) { w.installed.TLS, w.goal.Restart = true, allAtOnce })
	f("separate upgrades", func(w *world) { w.installed.TLS, w.goal.Restart = true, allAtOnce; w.want(1) })
	f("still at work", func(w *world) {
		w.pods = append(w.pods, readyPod("k-finish-abcde"))
		w.pods[3].Metadata.Labels["app.kubernetes.io/component"] = "finish"
		w.want(1)
	})
}

func TestFirstInstallationIsChecked(t *testing.T) {
	w := newWorld(t, 3)
	w.release.Config = map[string]any{"log.retention.hours": "1d"}
	w.job("finish", "log.retention.hours", "")
}

// People delete a StatefulSet without its pods to change the size of its volumes.
func TestCheckWithoutStatefulSet(t *testing.T) {
	w := newWorld(t, 3)
	w.replicas, w.pods = 0, append(w.pods, readyPod("k-check-abcde"))
	w.job("check", "", "")
	w.want(1)
	w.job("check", "would remove the pod k-1", "")
	w.pods, w.release.TLS = nil, true // as before the first sync of Argo CD, without the secret
	w.job("check", "", "")
}

func TestShrink(t *testing.T) {
	w := newWorld(t, 4)
	w.addTopic("orders", 1, 0, 3)
	w.want(3)
	w.job("check", "no pod for broker 3, with replicas of 1 partition, such as orders-0; first move them away with `highwater drain 3`", "")
	w.want(1)
	w.job("check", "first give every partition at most 1 replica", "")

	// A voter that is down goes first, or the others would lose their majority.
	w.cluster.Partitions, w.cluster.Voters[1].Live, w.cluster.Brokers[1].Live = nil, false, false
	w.job("check", "", "cordon [2 3] true; remove voter 1; remove voter 2")

	// If the upgrade goes no further, the next one takes the nodes back.
	w.cluster.Brokers[1].Live = true
	w.want(4)
	w.job("check", "", "")
	w.job("finish", "", "add voter 1; add voter 2; cordon [2 3] false; minISR =2")

	w.cluster.Voters[0].Live = false
	w.release.Voters = 1
	w.job("check", "not safe to remove voter 1", "")

	w.cluster.Voters[0].Live, w.pods = true, w.pods[:3]
	w.want(3)
	w.addTopic("orders", 1, 0, 3) // as after kubectl scale
	w.job("finish", "no pod for broker 3", "")
	w.cluster.Partitions = nil
	w.job("finish", "", "unregister 3")
}

func TestShrinkKeepsBrokerWithLosses(t *testing.T) {
	w := newWorld(t, 5)
	w.losses = map[kafka.BrokerID][]string{0: {"Loss A."}, 3: {"Loss B."}, 4: {"Loss C."}}
	w.job("check", "", "") // an upgrade that removes nothing

	w.want(4)
	w.job("check", "nodes=4 would remove a broker that reports lost records:\n  Loss C.\nA broker's", "")
	w.job("check", "run `highwater acknowledge-loss`", "")
	delete(w.losses, 4)
	w.job("check", "", "cordon [4] true")
	if strings.Contains(w.printed, "lost records") {
		t.Error(w.printed)
	}

	// A broker that is down may never return.
	w.want(3)
	w.job("check", "Loss B.", "")
	w.cluster.Brokers[3].Live = false
	w.job("check", "", "")
	if !strings.Contains(w.printed, "Broker 3 could not be asked for lost records") {
		t.Error(w.printed)
	}
	w.pods, w.cluster.Brokers[4].Live = w.pods[:3], false
	w.job("finish", "", "minISR =2; unregister 3; unregister 4")
}
