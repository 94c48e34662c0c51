//go:build system

package kubernetes

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit/tree"
	"github.com/highwater/highwater/test/manual"
)

// TestTemplatesOfGuides runs the guides' dry runs, which need no Kubernetes.
func TestTemplatesOfGuides(t *testing.T) {
	helm, err := exec.Command(tree.Path("test/kubernetes/cluster"), "helm").Output()
	if err != nil {
		t.Fatalf("install helm: %v", err)
	}
	sh := &manual.Shell{Dir: tree.Path("."), Env: []string{"KUBECONFIG=/dev/null"}}
	sh.Map("helm install", strings.TrimSpace(string(helm))+" install")
	sh.Open(t, "docs/operations/kubernetes.md").Once("--dry-run")
	sh.Open(t, "docs/operations/kubernetes-security.md").Once("--dry-run")
}
