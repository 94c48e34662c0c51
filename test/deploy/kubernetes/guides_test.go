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
	helm, err := exec.Command(tree.Path("test/deploy/kubernetes/cluster"), "helm").Output()
	if err != nil {
		t.Fatalf("install helm: %v", err)
	}
	sh := &manual.Shell{Dir: t.TempDir(), Env: []string{"KUBECONFIG=/dev/null"}}
	sh.Map("deploy/helm", tree.Path("deploy/helm"))
	sh.Must(t, "ln -s "+strings.TrimSpace(string(helm))+" helm && echo 'image: {repository: highwater}' > current.yaml")
	sh.Open(t, "docs/operations/kubernetes/upgrade.md").Once("helm lint")
	sh.Open(t, "docs/operations/kubernetes/scale.md").Once("helm template")
	sh.Open(t, "docs/operations/kubernetes/install.md").Once("--dry-run")
	sh.Open(t, "docs/operations/kubernetes/security.md").Once("--dry-run")
}
