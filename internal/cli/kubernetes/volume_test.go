package kubernetes

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
)

// formatted returns "voter" for a volume that begins a quorum, "joiner" or "empty".
func formatted(root string) string {
	if _, err := os.Stat(filepath.Join(root, logDir, "meta.properties")); err != nil {
		return "empty"
	}
	snapshot, _ := os.ReadFile(filepath.Join(root, logDir, "__cluster_metadata-0/00000000000000000000-0000000000.checkpoint"))
	if bytes.Contains(snapshot, []byte(".k-nodes.n.svc.")) {
		return "voter"
	}
	return "joiner"
}

func TestVolumes(t *testing.T) {
	w := newWorld(t, 3)
	roots := []string{w.newRoot(), w.newRoot(), w.newRoot()}
	f := func(i int, wantError, wantVolume string) {
		t.Helper()
		w.run("prepare", roots[i], "k-"+string(rune('0'+i)), wantError)
		if got := formatted(roots[i]); got != wantVolume {
			t.Fatalf("volume %d is %s, want %s", i, got, wantVolume)
		}
	}
	f(0, "pod k-1 has not said yet", "empty")
	f(1, "pod k-2 has not said yet", "empty")
	f(2, "pod k-0 has not begun", "empty")
	f(0, "", "voter")
	id := w.state[clusterIDKey]
	if len(w.state) != 1 || id == "" {
		t.Fatalf("the state is %v", w.state)
	}
	f(1, "no other controller of the cluster "+id, "empty")
	w.running = true
	f(1, "", "joiner")
	f(2, "", "joiner")

	// Pod 0 loses its volume, and then the state is lost as well.
	roots[0] = w.newRoot()
	f(0, "", "joiner")
	roots[0], w.state = w.newRoot(), map[string]string{}
	f(0, "pod k-1 has not said yet", "empty")
	f(2, "", "joiner")
	f(0, "", "joiner")
	if w.state[clusterIDKey] != id {
		t.Fatalf("the state is %v, want the id %s", w.state, id)
	}

	w.state[clusterIDKey] = "another"
	f(1, "this volume belongs to the cluster "+id, "joiner")
	w.state = nil // a node with data needs no Kubernetes API
	f(1, "", "joiner")

	roots[1] = w.newRoot()
	f(1, "not found", "empty")
	w.write(roots[1], logDir+"/orders-0/00000000000000000000.log", "")
	f(1, "has records but no meta.properties", "empty")
	w.write(roots[1], logDir+"/meta.properties", "")
	f(1, "has no cluster.id", "joiner")
}

func TestEmptyControllerWaitsForBrokers(t *testing.T) {
	w := newWorld(t, 1)
	w.release.Separate = true
	controller := w.newRoot()
	w.run("prepare", controller, "k-controller-0", "pod k-0 has not said yet")
	w.run("prepare", w.newRoot(), "k-0", "pod k-controller-0 has not begun")
	w.run("prepare", controller, "k-controller-0", "")
	// The only voter has nobody to join.
	w.running = true
	w.run("prepare", w.newRoot(), "k-controller-0", "no other controller")
}
