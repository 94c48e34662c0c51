//go:build system

package kubernetes

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit/tree"
	"github.com/highwater/highwater/internal/testkit/wait"
)

var withCluster = flag.Bool("cluster", false, "start a Kubernetes, and run all tests instead of only TestTemplates")

// imagesVariable names the directory with the images' archives, once Kubernetes runs.
const imagesVariable = "HIGHWATER_IMAGES"

// jarsVariable names the directory with Kafka and Strimzi's provider of Secrets.
const jarsVariable = "HIGHWATER_STRIMZI_JARS"

func TestMain(m *testing.M) {
	flag.Parse()
	var err error
	switch {
	case os.Getenv(imagesVariable) != "":
		archives, _ := filepath.Glob(os.Getenv(imagesVariable) + "/*.tar")
		for _, archive := range archives {
			err = errors.Join(err, passOn(exec.Command("ctr", "images", "import", archive)))
		}
	case *withCluster:
		if err = restartInCluster(); err == nil {
			return
		}
	default:
		err = flag.Set("test.run", "TestTemplates")
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	m.Run()
}

// restartInCluster builds the images, and runs this program again beside Kubernetes.
func restartInCluster() error {
	dir, err := os.MkdirTemp("", "images-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	for _, image := range []string{"image", "full-image"} {
		if err := passOn(exec.Command("go", "-C", tree.Path("."), "run", "./packaging", image, "-platforms", "linux/"+runtime.GOARCH, "-o", dir)); err != nil {
			return err
		}
	}
	install := exec.Command(tree.Path("test/peer/install"), "4.3.1/secrets")
	install.Stderr = os.Stderr
	jars, err := install.Output()
	if err != nil {
		return err
	}
	again := exec.Command(tree.Path("test/deploy/kubernetes/cluster"), os.Args...)
	again.Env = append(os.Environ(), imagesVariable+"="+dir, jarsVariable+"="+strings.TrimSpace(string(jars)))
	return passOn(again)
}

func passOn(c *exec.Cmd) error {
	c.Stdout, c.Stderr = os.Stdout, os.Stderr
	if err := c.Run(); err != nil {
		return fmt.Errorf("%s: %w", c.Args[0], err)
	}
	return nil
}

// bed is a release with the name highwater, in a namespace of its own.
type bed struct {
	*testing.T
	namespace string
	values    []string // of the last upgrade that succeeded
	volumes   int
}

func newBed(t *testing.T, namespace string) *bed {
	b := &bed{T: t, namespace: namespace, values: []string{"image.repository=highwater", "image.pullPolicy=Never",
		"storage.className=" + namespace, "resources.requests.cpu=10m", "upgrade.timeoutSeconds=240"}}
	b.kubectl("create", "namespace", namespace)
	b.kubectl("label", "namespace", namespace, "pod-security.kubernetes.io/enforce=restricted")
	b.addVolumes(8)
	t.Cleanup(func() {
		if t.Failed() {
			pods, _ := b.try("", "kubectl", "get", "pods")
			logs, _ := b.try("", "kubectl", "logs", "-l", "highwater/cluster", "--all-containers", "--prefix", "--tail", "15", "--ignore-errors")
			t.Logf("%s\n%s", pods, logs)
		}
		b.kubectl("delete", "statefulsets,jobs", "--all")
	})
	return b
}

// addVolumes stands in for a provisioner.
func (b *bed) addVolumes(n int) {
	for range n {
		b.volumes++
		name := fmt.Sprintf("%s-%d", b.namespace, b.volumes)
		dir := filepath.Join(os.Getenv("CLUSTER_STATE"), "volumes", name)
		b.must(os.MkdirAll(dir, 0o755))
		out, err := b.try(fmt.Sprintf(`{apiVersion: v1, kind: PersistentVolume, metadata: {name: %s}, spec: {
			storageClassName: %s, capacity: {storage: 10Gi}, accessModes: [ReadWriteOnce], local: {path: %q},
			nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}}}`,
			name, b.namespace, dir), "kubectl", "create", "-f", "-")
		if err != nil {
			b.Fatal(out)
		}
	}
}

func (b *bed) must(err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

func (b *bed) try(stdin, program string, args ...string) (string, error) {
	c := exec.Command(program, append([]string{"--namespace", b.namespace}, args...)...)
	c.Stdin = strings.NewReader(stdin)
	out, err := c.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

func (b *bed) run(program string, args ...string) string {
	b.Helper()
	out, err := b.try("", program, args...)
	if err != nil {
		b.Fatalf("%s %s: %v\n%s", program, strings.Join(args, " "), err, out)
	}
	return out
}

func (b *bed) kubectl(args ...string) string { b.Helper(); return b.run("kubectl", args...) }

func (b *bed) helmArgs(values []string) []string {
	args := []string{"upgrade", "--install", "highwater", tree.Path("deploy/helm")}
	for _, v := range append(b.values, values...) {
		args = append(args, "--set", v)
	}
	return args
}

// upgrade installs or upgrades the release, with these values on top of the previous ones.
func (b *bed) upgrade(values ...string) {
	b.Helper()
	began := time.Now()
	b.run("helm", b.helmArgs(values)...)
	b.values = append(b.values, values...)
	b.Logf("%v took %v:\n%s", values, time.Since(began).Round(time.Second), b.kubectl("logs", "job/highwater-finish"))
}

// refused expects an upgrade to fail with a message, and to leave all pods alone.
func (b *bed) refused(want string, values ...string) {
	b.Helper()
	before := b.pods()
	if out, err := b.try("", "helm", b.helmArgs(values)...); err == nil || !strings.Contains(out, want) {
		b.Fatalf("%v: want a failure with %q, got %v:\n%s", values, want, err, out)
	}
	if after := b.pods(); after != before {
		b.Fatalf("%v has changed the pods from\n%s\nto\n%s", values, before, after)
	}
}

// pods lists the nodes' pods with their unique ids.
func (b *bed) pods() string {
	return b.kubectl("get", "pods", "-l", "highwater/node", "-o", `jsonpath={range .items[*]}{.metadata.name} {.metadata.uid} {.metadata.deletionTimestamp}{"\n"}{end}`)
}

func (b *bed) bootstrap() string { return "highwater." + b.namespace + ".svc.cluster.local:9092" }

func (b *bed) toolArgs(command string) []string {
	name, rest, _ := strings.Cut(command, " ")
	return append([]string{"exec", "highwater-0", "--", "/opt/kafka/bin/highwater", name,
		"--bootstrap-server", b.bootstrap(), "--command-config", "/etc/highwater/client.properties"}, strings.Fields(rest)...)
}

// tool runs a tool in the first pod.
func (b *bed) tool(command string) string { b.Helper(); return b.kubectl(b.toolArgs(command)...) }

// await repeats kubectl until it succeeds and prints want.
func (b *bed) await(want string, args ...string) {
	b.Helper()
	wait.For(b.T, fmt.Sprint("kubectl ", args), func() error {
		if out, err := b.try("", "kubectl", args...); err != nil || !strings.Contains(out, want) {
			return errors.Join(err, fmt.Errorf("want %q, got\n%s", want, out))
		}
		return nil
	})
}

// loseVolume gives a pod a new, empty volume.
func (b *bed) loseVolume(pod string) {
	b.Helper()
	b.kubectl("delete", "pvc", "data-"+pod, "--wait=false")
	b.kubectl("delete", "pod", pod)
}
