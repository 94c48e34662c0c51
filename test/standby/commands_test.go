//go:build integration

package standby

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/security/tlsconf/tlstest"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/test/peer"
)

const plain = "sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required"

// securePair starts two nodes whose links need TLS and a login. It returns the first one's link.
func securePair(t *testing.T, source peer.Options, second ...string) (a, b *site, link string) {
	ca := tlstest.Authority(t, "authority")
	a, b, link = newSite(t, 0, 1, source), newSite(t, 1, 1, peer.Options{Properties: second}), freeAddr(t)
	for s, addr := range map[*site]string{a: link, b: freeAddr(t)} {
		s.addLink("SASL_SSL", addr, addr, "ssl.keystore.type=PEM", "ssl.keystore.location="+ca.Issue(t, "node").File, "sasl.enabled.mechanisms=PLAIN",
			"listener.name.link.plain."+plain+` user_link="link-secret";`,
			"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS",
			"highwater.standby.client.config="+file(t, "security.protocol=SASL_SSL", "ssl.truststore.type=PEM", "ssl.truststore.location="+ca.File,
				"sasl.mechanism=PLAIN", plain+` username="link" password="link-secret";`))
	}
	start(a, b)
	return a, b, link
}

const grant = "acls --add --allow-principal User:link "

// TestCommands goes through the guide, with the permissions that it names.
func TestCommands(t *testing.T) {
	t.Parallel()
	web := freeAddr(t)
	a, b, link := securePair(t, peer.Options{Properties: peer.TieredInDir(t.TempDir(), 1)},
		append(peer.TieredInDir(t.TempDir(), 1), "log.retention.hours=200", "highwater.http.listener=http://"+web)...)
	b.Await("topics --list", 0, "__remote_log_metadata")
	local := " --command-config " + file(t, "client.id=highwater-local")
	a.Create("orders", 1)
	a.Produce("orders", 0, "deleted", "copied")
	a.Run("delete-records --offset-json-file "+file(t, `{"version":1,"partitions":[{"topic":"orders","partition":0,"offset":1}]}`), 0)
	a.Run("configs --alter --user alice --add-config SCRAM-SHA-256=[password=secret]", 0)
	b.Run("standby promote --yes", 1, "not part of a pair")
	follow := "standby follow --yes --source " + link
	for _, s := range []*site{a, b} {
		b.Run(follow, 1, "User:link needs CLUSTER_ACTION")
		s.Run(grant+"--cluster --operation ClusterAction", 0)
		s.Run(grant+"--topic * --operation Describe", 0)
	}
	b.Run(follow+" --dry-run", 0, `log.retention.hours is "168" on the source, but "200" here`, "Nothing was changed")
	b.Run(follow+" --address "+freeAddr(t), 1, "it can't reach the standby")
	t.Log(b.Run(follow, 0, "is the standby"))
	b.catchUp()
	b.Run("configs --describe --user alice"+local, 0, "SCRAM-SHA-256")
	b.Run("topics --describe --topic orders", 0, "Leader: 1\t")
	b.Run("topics --describe --topic orders"+local, 0, "Leader: 11\t")
	asLink := regexp.MustCompile(`standby.client.config=(.*)`).FindSubmatch(a.files("../server.properties"))[1]
	for verb, needs := range map[string]string{"detach --yes": "ALTER", "status": "DESCRIBE"} {
		args := append(strings.Fields(verb), "--bootstrap-server", link, "--command-config", string(asLink))
		out, _ := peer.Tool(peer.Highwater, "standby", args...).CombinedOutput()
		if !strings.Contains(string(out), "User:link needs "+needs) {
			t.Errorf("%s without permission: %s", verb, out)
		}
	}
	b.Run("doctor", 0, "is the standby", "client.id=highwater-local")
	resp, err := http.Get("http://" + web + "/metrics")
	must.Succeed(t, err)
	defer resp.Body.Close()
	if text, _ := io.ReadAll(resp.Body); !bytes.Contains(text, []byte(`highwater_standby_role{role="standby"} 1`)) {
		t.Error("the metrics lack the role")
	}
	a.Run("configs --alter --broker-defaults --add-config highwater.standby.state=x", 1, "Use highwater standby")
	b.Run("standby promote --yes", 1, "still takes writes")
	a.Run("configs --alter --topic orders --add-config remote.storage.enable=true", 1, "can't copy tiered topics", "would cost the standby")
	a.Run("topics --create --topic tiered --config remote.storage.enable=true", 1, "can't copy tiered topics", "would cost the standby")
	a.Run("standby rejoin --yes", 1, "not the primary")
	a.Run("standby switch --yes", 1, "on the standby")
	peer.ClusterOf(t, a.Nodes[0], b.Nodes[0]).Run("standby detach --yes", 2, "names two clusters")

	b.Stop(b.Nodes...)
	a.Stop(a.Nodes...)
	start(a)
	a.Run("doctor", 1, "serves nobody")
	c := a.Client()
	if _, err := kmsg.NewPtrMetadataRequest().RequestWith(a.Patient(), c.SeedBrokers()[0]); err == nil || errors.As(err, new(*kgo.ErrFirstReadEOF)) {
		t.Errorf("without a primary, a client gets %v; want an error that it retries", err)
	}
	c.Close()
	a.Run("standby promote --yes", 0, "without waiting")
	a.Produce("orders", 0, "only in the east")
	a.Create("late", 1)
	a.Kill(a.Nodes...)
	start(b)
	t.Log(b.Run("standby promote --yes", 0, "lower bound"))
	b.Run("standby promote --yes", 0, "that role already", "lower bound")
	start(a)
	a.Await("standby status", 1, "is fenced")
	a.Produce("orders", 0, "through the signpost")
	t.Log(a.Run("standby rejoin --yes", 0, "Saved before a truncation: 1 offset", "undelete: late."))
	if !bytes.Contains(a.files("orders-0/*.diverged"), []byte("only in the east")) {
		t.Error("the lost record was not saved")
	}
	a.Await("standby switch --yes", 1, "keep fewer records")
	b.Run("configs --alter --broker-defaults --add-config log.retention.ms=720000000", 0)
	a.catchUp()
	t.Log(a.Run("standby switch --yes", 0, "is the primary in term 3"))
	a.Run("undelete --topic late --yes", 0)
	b.catchUp()
	b.Run("standby detach --yes", 0, "No client may still list both", "not part of a pair")
	a.Await("standby status", 0, "not part of a pair")
	want := map[string]int{"copied": 1, "through the signpost": 1}
	for _, s := range []*site{a, b} {
		if got := s.read("orders", 1); !maps.Equal(got, want) || bytes.Contains(s.files("*/*.log"), []byte("link-secret")) {
			t.Errorf("the logs have the link's password, or orders has %v", got)
		}
	}
	if *kafkas != "" {
		if got := b.toKafka().read("orders", 1); !maps.Equal(got, want) {
			t.Errorf("Kafka reads %v", got)
		}
	}
}
