//go:build system

package kubernetes

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"text/template"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/security/tlsconf/tlstest"
	"github.com/highwater/highwater/internal/testkit/wait"
)

const (
	brokersService = "c-kafka-brokers.strimzi.svc"
	statePage      = "https://%s:8443/v1/broker-state/"
)

// strimziNode fills testdata/strimzi.yaml.tmpl.
type strimziNode struct {
	ID       int
	Roles    string
	Volumes  []int
	Metadata int    // the volume with the metadata log
	Security string // the pod's securityContext, if it isn't Strimzi's default
	Kafka    bool
}

func (n *strimziNode) Name() string { return fmt.Sprint("c-pool-", n.ID) }
func (n *strimziNode) Host() string { return n.Name() + "." + brokersService + ".cluster.local" }

func (n *strimziNode) Listeners(host string) string {
	return strings.NewReplacer("broker", "REPLICATION-9091://"+host+":9091", "controller", "CONTROLPLANE-9090://"+host+":9090").Replace(n.Roles)
}

// JavaMounts returns the machine's directories that Kafka needs, with their places in the pod.
func (n *strimziNode) JavaMounts() (mounts [][2]string) {
	if !n.Kafka {
		return nil
	}
	settings, _ := filepath.Glob("/etc/java*")
	for _, dir := range append(settings, "/usr") {
		mounts = append(mounts, [2]string{dir, dir})
	}
	return append(mounts, [2]string{os.Getenv(jarsVariable), "/jars"})
}

func javaProgram() (string, error) {
	link, err := exec.LookPath("java")
	if err != nil {
		return "", err
	}
	return filepath.EvalSymlinks(link)
}

// strimzi is a cluster with the name c.
type strimzi struct {
	*bed
	ca       *tlstest.Pair
	operator *tls.Config
	options  []kgo.Opt // of the operator's client
	admin    *kgo.Client
}

func newStrimzi(t *testing.T) *strimzi {
	var s strimzi
	t.Cleanup(func() { s.kubectl("delete", "pods", "--all", "--now") }) // after the bed has printed their logs
	s.bed, s.ca = newBed(t, "strimzi"), tlstest.Authority(t, "cluster-ca")
	s.addVolumes(2)
	s.kubectl("label", "namespace", s.namespace, "pod-security.kubernetes.io/enforce-") // Kafka's pods mount Java
	s.kubectl("create", "serviceaccount", "c-kafka")
	s.kubectl("create", "service", "clusterip", "c-kafka-brokers", "--clusterip=None")
	s.kubectl("patch", "service", "c-kafka-brokers", "-p", `{"spec": {"publishNotReadyAddresses": true}}`)
	s.secret("c-cluster-ca-cert", "ca.crt="+s.ca.CertPEM)
	s.secret("c-trustbundle", "cluster-ca.crt="+s.ca.CertPEM)

	file := s.issue("cluster-operator").File
	pair, err := tls.LoadX509KeyPair(file, file)
	s.must(err)
	s.operator = &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: x509.NewCertPool()}
	s.operator.RootCAs.AddCert(s.ca.Cert)
	s.options = []kgo.Opt{kgo.SeedBrokers((&strimziNode{ID: 3}).Host() + ":9091"), kgo.DialTLSConfig(s.operator)}
	s.admin = s.client(s.options...)
	return &s
}

func (s *strimzi) issue(name string, hosts ...string) *tlstest.Pair {
	return s.ca.Issue(s.T, name, func(c *x509.Certificate) { c.Subject.Organization, c.DNSNames = []string{"io.strimzi"}, hosts })
}

// secret creates a Secret that the nodes may get, but not list.
func (s *strimzi) secret(name string, values ...string) {
	args := []string{"create", "secret", "generic", name}
	for _, v := range values {
		args = append(args, "--from-literal", v)
	}
	s.kubectl(args...)
	s.kubectl("create", "role", name, "--verb=get", "--resource=secrets", "--resource-name", name)
	s.kubectl("create", "rolebinding", name, "--role", name, "--serviceaccount=strimzi:c-kafka")
}

func (s *strimzi) node(id int, roles string) *strimziNode {
	n := &strimziNode{ID: id, Roles: roles, Volumes: []int{0, 1}}
	own := s.issue("c-kafka", n.Host(), n.Name()+"."+brokersService)
	s.secret(n.Name(), n.Name()+".crt="+own.CertPEM, n.Name()+".key="+own.KeyPEM)
	return n
}

func (s *strimzi) create(nodes ...*strimziNode) {
	s.Helper()
	const name = "strimzi.yaml.tmpl"
	objects, err := template.New(name).Funcs(template.FuncMap{"words": strings.Fields, "java": javaProgram}).ParseFiles("testdata/" + name)
	s.must(err)
	for _, n := range nodes {
		var text strings.Builder
		s.must(objects.Execute(&text, n))
		if out, err := s.try(text.String(), "kubectl", "apply", "-f", "-"); err != nil {
			s.Fatal(out)
		}
	}
}

func (s *strimzi) awaitReady(nodes ...*strimziNode) {
	s.Helper()
	for _, n := range nodes {
		s.kubectl("wait", "--for=condition=Ready", "--timeout", wait.Patience.String(), "pod/"+n.Name())
	}
}

// roll replaces a pod, and waits until the next one may stop.
func (s *strimzi) roll(n *strimziNode) {
	s.Helper()
	s.kubectl("delete", "pod", n.Name())
	s.create(n)
	s.awaitReady(n)
	s.awaitSync()
}

// awaitSync waits until three brokers have all partitions, and all voters have caught up.
func (s *strimzi) awaitSync() {
	s.Helper()
	since := time.Now().UnixMilli()
	wait.For(s.T, "replicas and voters", func() error {
		cluster, err := kmsg.NewPtrMetadataRequest().RequestWith(s.Context(), s.admin)
		if err != nil || len(cluster.Brokers) != 3 {
			return fmt.Errorf("%v: %+v", err, cluster)
		}
		for _, topic := range cluster.Topics {
			for _, p := range topic.Partitions {
				if len(p.ISR) != 3 {
					return fmt.Errorf("%s-%d has the ISR %v", *topic.Topic, p.Partition, p.ISR)
				}
			}
		}
		req := kmsg.NewPtrDescribeQuorumRequest()
		req.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: make([]kmsg.DescribeQuorumRequestTopicPartition, 1)}}
		quorum, err := req.RequestWith(s.Context(), s.admin)
		if err != nil || len(quorum.Topics) != 1 || len(quorum.Topics[0].Partitions[0].CurrentVoters) != 3 {
			return fmt.Errorf("%v: %+v", err, quorum)
		}
		for _, v := range quorum.Topics[0].Partitions[0].CurrentVoters {
			if v.LastCaughtUpTimestamp < since {
				return fmt.Errorf("voter %d has not caught up", v.ReplicaID)
			}
		}
		return nil
	})
}

// startLoad returns once a new topic has records on all brokers.
func (s *strimzi) startLoad(topic string) *load {
	s.awaitSync()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: topic, NumPartitions: 6, ReplicationFactor: 3}}
	if resp, err := req.RequestWith(s.Context(), s.admin); err != nil || resp.Topics[0].ErrorCode != 0 {
		s.Fatal(resp, err)
	}
	l := s.loadTopic(topic, s.options...)
	consumer := s.client(append(s.options, kgo.ConsumeTopics(topic))...)
	defer consumer.Close()
	wait.Until(s.T, "records", func() bool { return consumer.BufferedFetchRecords() > 0 })
	s.awaitSync()
	return l
}

// awaitPage waits until the status or the body of a node's page contains want.
func (s *strimzi) awaitPage(n *strimziNode, page, want string) {
	s.Helper()
	client := http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{TLSClientConfig: s.operator, DisableKeepAlives: true}}
	wait.For(s.T, want, func() error {
		resp, err := client.Get(fmt.Sprintf(page, n.Host()))
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if body, _ := io.ReadAll(resp.Body); !strings.Contains(resp.Status+string(body), want) {
			return fmt.Errorf("%s %s", resp.Status, body)
		}
		return nil
	})
}
