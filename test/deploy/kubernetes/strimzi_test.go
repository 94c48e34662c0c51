//go:build system

package kubernetes

import (
	"strings"
	"testing"
)

// TestStrimzi plays Strimzi's operator for a controller, two combined nodes and a broker.
func TestStrimzi(t *testing.T) {
	s := newStrimzi(t)
	controller, first, second, broker := s.node(0, "controller"), s.node(1, "broker,controller"), s.node(2, "broker,controller"), s.node(3, "broker")

	t.Log("Without a quorum, a controller is ready, and a broker is not.")
	s.create(controller, broker)
	s.awaitReady(controller)
	s.awaitPage(controller, statePage, "404")
	s.awaitPage(broker, statePage, `{"brokerState":1}`)
	if out, err := s.try("", "kubectl", "exec", broker.Name(), "--", "/opt/kafka/kafka_readiness.sh"); err == nil || !strings.Contains(out, "is starting") {
		t.Fatalf("the readiness probe: %v, %s", err, out)
	}
	s.kubectl("delete", "pod", broker.Name(), controller.Name())

	t.Log("Kafka begins the cluster.")
	first.Kafka, second.Kafka = true, true
	s.create(first, second)
	s.awaitReady(first, second)
	s.create(controller, broker)
	s.awaitReady(controller, broker)
	load := s.startLoad("numbers")

	t.Log("Only the image changes.")
	first.Kafka = false
	s.roll(first)
	s.awaitPage(first, statePage, `{"brokerState":3}`)
	s.awaitPage(first, "http://%s:9404/metrics", "our_own_state 3")
	s.kubectl("exec", first.Name(), "--", "highwater", "config", "check", "/tmp/strimzi.properties")

	t.Log("On storage that ignores fsGroup, the advice works.")
	second.Kafka, second.Security = false, "{}"
	s.kubectl("delete", "pod", second.Name())
	s.create(second)
	s.await("set runAsUser: 1001", "logs", second.Name())
	second.Security = "{runAsUser: 1001}"
	s.roll(second)

	t.Log("The metadata logs move, to a new volume or to one with partitions.")
	controller.Volumes = []int{0, 1, 2}
	for _, n := range []*strimziNode{controller, first, second, broker} {
		n.Metadata = len(n.Volumes) - 1
		s.roll(n)
		if log := s.kubectl("logs", n.Name()); !strings.Contains(log, "The metadata log is now in") ||
			strings.Contains(log, "quorum-state is missing") || strings.Contains(log, "log is lost") || strings.Contains(log, "Attempting recovery") {
			t.Errorf("%s should have stopped cleanly, and kept its log and its vote:\n%s", n.Name(), log)
		}
	}

	t.Log("A controller loses the volume with its log.")
	controller.Volumes, controller.Metadata = []int{0, 3}, 3
	s.roll(controller)
	s.await("votes again when it has caught up", "logs", controller.Name())

	t.Log("The way back.")
	first.Kafka = true
	s.roll(first)
	load.verify()
	if restarts := s.kubectl("get", "pods", "-o", "jsonpath={..restartCount}"); restarts != "0 0 0 0" {
		t.Errorf("restarts: %s", restarts)
	}
}
