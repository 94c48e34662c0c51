package kubernetes

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/cli/tool"
)

func TestPrepare(t *testing.T) {
	w := newWorld(t, 4)
	w.state[clusterIDKey], w.running = "the-id", true
	files := map[string]string{}
	f := func(pod, wantError string, wants ...string) {
		t.Helper()
		root := w.newRoot()
		for name, text := range files {
			w.write(root, name, text)
		}
		w.run("prepare", root, pod, wantError)
		for _, want := range wants {
			p, err := tool.LoadProperties(filepath.Join(root, configDir, "server.properties"))
			if err != nil {
				t.Fatal(err)
			}
			key, value, _ := strings.Cut(want, "=")
			if got, ok := p.Get(key); (!ok && strings.HasSuffix(key, ".location")) || !strings.HasSuffix(got, value) || (value == "" && got != "") {
				t.Errorf("%s: %s is %q, want %q", pod, key, got, value)
			}
		}
	}
	w.release.Config = map[string]any{"log.retention.ms": 86400000000, "offsets.topic.replication.factor": 4}
	f("k-2", "", "node.id=2", "process.roles=broker,controller", "controller.quorum.auto.join.enable=true", "min.insync.replicas=2",
		"log.retention.ms=86400000000", "offsets.topic.replication.factor=4", "controller.quorum.bootstrap.servers=,k-2.k-nodes.n.svc.cluster.local:9093")
	f("k-3", "", "controller.quorum.auto.join.enable=false")
	f("k-finish-1", "not a node of k")
	w.release.Config = map[string]any{"num.partitions": "many"}
	f("k-0", "correct the chart's value config")

	w.release.Config, w.release.Separate, w.release.RackLabel = nil, true, "zone"
	w.objects["host"] = `{}`
	f("k-0", "has no label zone")
	w.objects["host"] = `{"metadata": {"labels": {"zone": "north"}}}`
	f("k-0", "", "process.roles=broker", "broker.rack=north")
	f("k-controller-1", "", "node.id=9001", "process.roles=controller", "broker.rack=north")

	w.release.ExternalType, w.objects["k-1-external"] = "NodePort", `{"spec": {"ports": [{"port": 9094, "nodePort": 30001}]}}`
	f("k-1", "", "advertised.listeners=EXTERNAL://127.0.0.1:30001")
	w.release.ExternalType = "LoadBalancer"
	f("k-1", "has no address yet")
	w.objects["k-1-external"] = `{"status": {"loadBalancer": {"ingress": [{"ip": "::1"}]}}}`
	f("k-1", "", "advertised.listeners=EXTERNAL://[::1]:9094")
	w.release.ExternalHost = "b{id}.example.com"
	f("k-1", "", "advertised.listeners=EXTERNAL://b1.example.com:9094")

	w.release.Admin, w.release.Config = "root", map[string]any{"super.users": "User:ops"}
	files[usersDir+"/shop"], files[usersDir+"/..data/shop"] = "a\"\\\n", ""
	f("k-1", "needs the key root")
	files[usersDir+"/root"] = "b"
	f("k-1", "", "super.users=User:root;User:ops", `listener.name.external.plain.sasl.jaas.config= user_root="b" user_shop="a\"\\";`)
	w.release.TLS, w.release.ClientAuth = true, "required"
	files[tlsDir+"/tls.key"], files[tlsDir+"/tls.crt"] = "key", "line 1\nline 2"
	f("k-1", "needs the keys tls.key, tls.crt and ca.crt")
	files[tlsDir+"/ca.crt"] = "authority"
	f("k-1", "", "ssl.keystore.certificate.chain=line 1\nline 2", "listener.name.client.ssl.client.auth=required", "listener.security.protocol.map=CONTROLLER:SASL_SSL")
	w.release.TLSMounted, w.release.Config["listener.name.external.ssl.keystore.key"] = true, "own"
	f("k-1", "", "ssl.keystore.location="+tlsDir, "ssl.truststore.location="+tlsDir+"/ca.crt", "listener.name.external.ssl.keystore.location=")

	f("k-1", "", "highwater.http.listener=http://:9404", "highwater.http.open=true")
	w.release.MetricsLogin = true
	f("k-1", "needs the keys username and password")
	files[metricsDir+"/username"], files[metricsDir+"/password"] = "prometheus\n", "a,b:c"
	f("k-1", "without a comma")
	files[metricsDir+"/password"] = "b:c\n"
	f("k-1", "", "highwater.http.listener=https://:9404", "highwater.http.open=", "highwater.http.users=prometheus:b:c", "listener.name.http.ssl.client.auth=none")
	f("k-1", "", "highwater.console.access=none")
	w.release.Config["highwater.console.access"] = "read"
	f("k-1", "", "highwater.console.access=read")
}
