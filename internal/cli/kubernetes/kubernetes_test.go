package kubernetes

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/serve"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/safety"
	"github.com/highwater/highwater/internal/transport/kube"
)

// world has a stand-in for the Kubernetes API, and a model of a cluster in which each change
// completes at once. test/deploy/kubernetes has the real ones.
type world struct {
	*testing.T
	server  *httptest.Server
	release release // of the upgrade
	goal    goal
	running bool // some controller accepts connections
	jobUID  string

	secret            map[string]string // the files of tls.secret
	secretCertificate *x509.Certificate
	noConnection      error

	mu           sync.Mutex
	installed    release
	replicas     int      // 0 means that there is no StatefulSet
	upgrades     int      // its generation
	pacing       []string // announcements and pauses
	onRestart    func()
	pods         []pod
	state        map[string]string
	version      int               // of the state
	objects      map[string]string // the others, as JSON, by name
	changes      []string
	certificates map[string]*x509.Certificate // by pod

	cluster safety.Cluster
	leader  int32
	losses  map[kafka.BrokerID][]string
	printed string // by the last command
}

// newWorld returns an installed release with so many combined nodes, all up to date.
func newWorld(t *testing.T, nodes int) *world {
	w := &world{T: t, state: map[string]string{}, objects: map[string]string{}, replicas: nodes, certificates: map[string]*x509.Certificate{}}
	w.release = release{Cluster: "k", Namespace: "n", Domain: "cluster.local", ClientAuth: "none"}
	w.want(nodes)
	w.installed = w.release
	for _, id := range series(0, nodes) {
		w.addNode(id)
	}
	for _, id := range w.release.voters() {
		w.cluster.Voters = append(w.cluster.Voters, safety.Voter{ID: id, Live: true})
	}
	w.server = httptest.NewTLSServer(w)
	t.Cleanup(w.server.Close)
	return w
}

func (w *world) want(nodes int) {
	w.goal.Nodes, w.release.Replicas, w.release.Voters = nodes, min(nodes, 3), 1+min(nodes/3, 1)*2
}

func (w *world) addNode(id kafka.BrokerID) {
	w.pods = append(w.pods, readyPod(w.release.podOf(id)))
	w.cluster.Brokers = append(w.cluster.Brokers, safety.Broker{ID: id, Live: true})
}

func readyPod(name string) (p pod) {
	p.Metadata = objectMeta{Name: name, Labels: map[string]string{"controller-revision-hash": "new"}}
	s := containerStatus{Name: "highwater", Ready: true}
	s.State.Running = &struct{}{}
	p.Status.Phase, p.Status.ContainerStatuses = "Running", []containerStatus{s}
	return p
}

func (w *world) addTopic(name string, minISR int, replicas ...kafka.BrokerID) {
	w.cluster.Partitions = append(w.cluster.Partitions,
		safety.Partition{ID: kafka.TopicPartition{Topic: name}, Leader: replicas[0], Replicas: replicas, ISR: replicas, MinISR: minISR})
}

func (w *world) ServeHTTP(out http.ResponseWriter, r *http.Request) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var answer any
	switch name := path.Base(r.URL.Path); {
	case r.Header.Get("Authorization") != "Bearer sesame":
		http.Error(out, `{"message": "who are you?"}`, http.StatusUnauthorized)
	case w.state != nil && r.URL.Path == "/api/v1/namespaces/n/configmaps/k-state":
		var patch struct {
			Metadata objectMeta
			Data     map[string]*string
		}
		if json.NewDecoder(r.Body).Decode(&patch) == nil {
			if patch.Metadata.ResourceVersion != strconv.Itoa(w.version) {
				out.WriteHeader(http.StatusConflict)
				return
			}
			w.version++
		}
		for key, value := range patch.Data {
			delete(w.state, key)
			if value != nil {
				w.state[key] = *value
			}
		}
		answer = state{objectMeta{ResourceVersion: strconv.Itoa(w.version)}, w.state}
	case w.replicas > 0 && strings.Contains(r.URL.Path, "/statefulsets/"):
		text, _ := json.Marshal(w.installed)
		answer = json.RawMessage(fmt.Sprintf(`{"metadata": {"generation": %d}, "status": {"observedGeneration": %[1]d, "updateRevision": "new"}, "spec": {"replicas": %d,
			"template": {"spec": {"initContainers": [{"env": [{"name": %q, "value": %q}]}]}}}}`, w.upgrades, w.replicas, releaseVariable, text))
	case name == "pods":
		answer = map[string]any{"items": w.pods}
	case r.Method == http.MethodDelete:
		w.pods[slices.IndexFunc(w.pods, func(p pod) bool { return p.Metadata.Name == name })] = readyPod(name)
		w.changes, w.certificates[name] = append(w.changes, "restart "+name), w.secretCertificate
		if w.onRestart != nil {
			w.onRestart()
		}
	case w.objects[name] != "":
		answer = json.RawMessage(w.objects[name])
	default:
		out.WriteHeader(http.StatusNotFound)
	}
	_ = json.NewEncoder(out).Encode(answer)
}

func (w *world) write(root, name, text string) {
	dir := filepath.Join(root, path.Dir(name))
	if err := os.MkdirAll(dir, 0o755); err != nil {
		w.Fatal(err)
	}
	tooltest.WriteIn(w.T, dir, path.Base(name), text)
}

// newRoot returns the file system of a new pod.
func (w *world) newRoot() string {
	root := w.TempDir()
	w.write(root, kube.AccountDir+"/token", "sesame\n")
	w.write(root, kube.AccountDir+"/ca.crt", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: w.server.Certificate().Raw})))
	w.write(root, configDir+"/server.properties", "")
	for name, text := range w.secret {
		w.write(root, tlsDir+"/"+name, text)
	}
	return root
}

// run runs a command in a pod, and gives up after some retries. want is "" or a part of the error.
func (w *world) run(word, root, pod, want string) {
	w.Helper()
	server, _ := url.Parse(w.server.URL)
	r, _ := json.Marshal(w.release)
	g, _ := json.Marshal(w.goal)
	env := map[string]string{"KUBERNETES_SERVICE_HOST": server.Hostname(), "KUBERNETES_SERVICE_PORT": server.Port(),
		releaseVariable: string(r), goalVariable: string(g), "JOB_UID": w.jobUID, "POD_NAME": pod, "NODE_NAME": "host", "HOST_IP": "127.0.0.1"}
	var out strings.Builder
	pauses := 0
	c := &command{
		Tool: Tool{Storage: serve.RunStorage, Connect: func(*tool.Env, []client.Property, int64) (Cluster, error) { return w, w.noConnection }},
		Env:  &tool.Env{Stdout: &out, Stderr: &out, Context: w.Context()}, root: root,
		getenv: func(name string) string { return env[name] }, listens: func(string) bool { return w.running },
		presented: func(_ context.Context, address string) ([]*x509.Certificate, error) {
			w.mu.Lock()
			defer w.mu.Unlock()
			if name, _, _ := strings.Cut(address, "."); w.certificates[name] != nil {
				return []*x509.Certificate{w.certificates[name]}, nil
			}
			return nil, errors.New("no answer")
		},
		sleep: func(_ context.Context, d time.Duration) error {
			w.pacing = append(w.pacing, d.String())
			pauses++
			if pauses > 25 {
				return errors.New("timeout")
			}
			return nil
		},
	}
	if err := c.run(word); (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
		w.Fatalf("%s %s: got %v, want %q\n%s", word, pod, err, want, &out)
	}
	w.printed = out.String()
}

// job runs check or finish, and compares the changes that it has made.
func (w *world) job(word, wantError, wantChanges string) {
	w.Helper()
	w.changes = nil
	w.run(word, w.newRoot(), "", wantError)
	if got := strings.Join(w.changes, "; "); got != wantChanges {
		w.Fatalf("%s: got the changes %q, want %q", word, got, wantChanges)
	}
}

func (w *world) note(format string, args ...any) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.changes = append(w.changes, fmt.Sprintf(format, args...))
	return nil
}

func (w *world) View() (*safety.Cluster, *client.QuorumState, error) {
	q := &client.QuorumState{DescribeQuorumResponseTopicPartition: &kmsg.DescribeQuorumResponseTopicPartition{LeaderID: w.leader}}
	for _, v := range w.cluster.Voters {
		q.CurrentVoters = append(q.CurrentVoters, client.QuorumReplica{ReplicaID: int32(v.ID)})
	}
	for _, b := range w.cluster.Brokers {
		q.Observers = append(q.Observers, client.QuorumReplica{ReplicaID: int32(b.ID)})
	}
	return &w.cluster, q, nil
}

func (w *world) LossLinesOf(ids ...kafka.BrokerID) (lines []string) {
	for _, id := range ids {
		if b, _ := w.cluster.Broker(id); b.Live {
			lines = append(lines, w.losses[id]...)
		}
	}
	return lines
}

func (w *world) Move(moves []safety.Move) error {
	for _, m := range moves {
		p := &w.cluster.Partitions[slices.IndexFunc(w.cluster.Partitions, func(p safety.Partition) bool { return p.ID == m.Partition })]
		p.Replicas, p.ISR = m.Replicas, m.Replicas
		w.note("move %s %v", p.ID.Topic, slices.Sorted(slices.Values(m.Replicas)))
	}
	return nil
}

func (w *world) SetMinISR(topic string, n int) error {
	for i, p := range w.cluster.Partitions {
		if p.ID.Topic == topic {
			w.cluster.Partitions[i].MinISR = n
		}
	}
	return w.note("minISR %s=%d", topic, n)
}

func (w *world) Cordon(ids []kafka.BrokerID, on bool) error {
	for _, id := range ids {
		w.cluster.Brokers[id].Cordoned = on
	}
	return w.note("cordon %v %v", ids, on)
}

func (w *world) AddVoter(o client.QuorumReplica, _, _ string, _ uint16) error {
	w.cluster.Voters = append(w.cluster.Voters, safety.Voter{ID: kafka.BrokerID(o.ReplicaID), Live: true})
	return w.note("add voter %d", o.ReplicaID)
}

func (w *world) RemoveVoter(voter client.QuorumReplica) error {
	w.cluster.Voters = slices.DeleteFunc(w.cluster.Voters, func(v safety.Voter) bool { return int32(v.ID) == voter.ReplicaID })
	return w.note("remove voter %d", voter.ReplicaID)
}

func (w *world) UnregisterBroker(id kafka.BrokerID) error {
	w.cluster.Brokers = slices.DeleteFunc(w.cluster.Brokers, func(b safety.Broker) bool { return b.ID == id })
	return w.note("unregister %d", id)
}

func (w *world) ID() (string, error)                       { return "the-id", nil }
func (w *world) Controllers() ([]kafka.BrokerID, error)    { return nil, nil }
func (w *world) UnregisterController(kafka.BrokerID) error { return nil }
func (w *world) GiveLeadersBack(id kafka.BrokerID) error   { return w.note("leaders %d", id) }
func (w *world) AnnounceRestart(id kafka.BrokerID) {
	w.pacing = append(w.pacing, fmt.Sprint("announce ", id))
}
func (w *world) Close() {}

func TestOutsideOfAPod(t *testing.T) {
	t.Setenv(releaseVariable, "")
	for args, want := range map[string]string{"finish --help": "highwater kubernetes finish", "start": "name one of the commands", "check": "only works in a pod"} {
		if status, _, got := tooltest.Call(t, Tool{}.Run, strings.Fields(args)...); status != 1 || !strings.Contains(got, want) {
			t.Errorf("%s: got %d, %s; want %s", args, status, got, want)
		}
	}
}
