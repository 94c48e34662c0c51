package serve

import (
	"context"
	"encoding/binary"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/oauth"

	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/testkit/wait"
)

func TestStrimziOAuthFromFileAndEnvironment(t *testing.T) {
	b := newBench(t)
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `{"active":true,"exp":9999999999,"iss":"i","sub":"admin","name":%q}`, r.FormValue("token"))
	}))
	defer provider.Close()
	const prefix = onClient + "oauthbearer."
	file := b.prepare(singleFile, "authorizer.class.name="+config.StandardAuthorizer, "super.users=User:ANONYMOUS;User:admin")
	t.Setenv("OAUTH_INTROSPECTION_ENDPOINT_URI", provider.URL)
	said := b.advice(file, `Name ([\w.]+) in the listener's ([\w.]+)`)
	b.follow(file, prefix+said[2]+"="+said[1], "principal.builder.class="+config.StrimziPrincipalBuilder)
	b.advice(file, "set oauth.valid.issuer.uri")
	b.follow(file, prefix+"sasl.jaas.config="+oauthModule+`oauth.valid.issuer.uri="i" oauth.client.id="c" oauth.client.secret="hunter2";`)
	t.Setenv("KAFKA_OPTS", "-Doauth.username.clam=name")
	b.advice(file, "-Doauth.username.clam in KAFKA_OPTS is unknown; did you mean oauth.username.claim")
	t.Setenv("KAFKA_OPTS", "-Doauth.username.claim=name")

	_, out, _ := tooltest.Call(t, RunConfig, "check", "--json", file)
	if _, errors, findings := b.check(file); errors > 0 || strings.Contains(findings, "token") || strings.Contains(out, `"refused"`) || strings.Contains(out, "no effect") {
		t.Errorf("config check objects:\n%s", out)
	}
	if got := b.createsTopic(file, oauth.Auth{Token: "ann"}.AsMechanism(), oauth.Auth{Token: "admin"}.AsMechanism()); got[0] || !got[1] {
		t.Errorf("a user without ACLs and a super user may create a topic: %v", got)
	}
	t.Setenv("OAUTH_REQUIRED_TENANT", "hunter2")
	b.advice(file, "the variable OAUTH_REQUIRED_TENANT is unknown")
}

func TestCruiseControlFromFileAndEnvironment(t *testing.T) {
	b := newBench(t)
	t.Setenv("REPORTER_PASSWORD", "hunter2")
	const topic, reporter = "cruise.control.metrics.topic", "cruise.control.metrics.reporter."
	file := b.prepare(singleFile, "config.providers=env", "config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider",
		"auto.create.topics.enable=false", topic+"=load", topic+".auto.create=true", topic+".num.partitions=1", topic+".replication.factor=1",
		reporter+"metrics.reporting.interval.ms=20", reporter+"bootstrap.servers=h:9092", reporter+"security.protocol=SASL_PLAINTEXT", reporter+"sasl.mechanism=PLAIN",
		reporter+"sasl.jaas.config="+tooltest.PlainModule+`username="ann" password="${env:REPORTER_PASSWORD}";`, reporter+"ssl.keystore.key=hunter2")
	const class = "com.linkedin.kafka.cruisecontrol.metricsreporter.CruiseControlMetricsReporter"
	if _, _, findings := b.check(file); !strings.Contains(findings, "Add "+class) {
		t.Errorf("without the reporter:\n%s", findings)
	}
	b.follow(file, "metric.reporters="+class)
	if _, _, findings := b.check(file); strings.Contains(strings.ToLower(findings), "cruise") {
		t.Errorf("with the reporter:\n%s", findings)
	}
	run := func(want string, running func()) {
		t.Helper()
		if started, log := b.start(file, running); !started || !strings.Contains(log, want) {
			t.Fatalf("started: %t; want %q in\n%s", started, want, log)
		}
	}
	partitions := func() int {
		resp, err := b.ask(file, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("load")}}})
		if err != nil {
			return 0
		}
		return len(resp.(*kmsg.MetadataResponse).Topics[0].Partitions)
	}
	run("reporting to Cruise Control", func() {
		wait.Equal(t, 1, partitions)
		b.awaitLoad(file)
	})
	b.follow(file, topic+".num.partitions=2")
	run("reporting to Cruise Control", func() { wait.Equal(t, 2, partitions) })

	b.follow(file, reporter+"acks=some")
	const mistake = "Invalid value some for configuration acks"
	if status, errors, findings := b.check(file); status != 1 || errors > 0 || !strings.Contains(findings, mistake) {
		t.Errorf("status %d:\n%s", status, findings)
	}
	run(mistake, nil)
}

// awaitLoad reads reports until they show the load that they and their reader cause.
func (b *bench) awaitLoad(file string) {
	c, _ := ReadConfig(file, nil)
	cl, err := kgo.NewClient(kgo.SeedBrokers(fmt.Sprint("127.0.0.1:", c.Listeners[0].Port)), kgo.ConsumeTopics("load"))
	if err != nil {
		b.t.Fatal(err)
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(b.t.Context(), wait.Patience)
	defer cancel()
	zero := map[byte]string{2: "bytes in", 3: "bytes out", 4: "size", 5: "CPU", 16: "produces", 17: "fetches", 28: "time"}
	for len(zero) > 0 && ctx.Err() == nil {
		for _, r := range cl.PollFetches(ctx).Records() {
			if binary.BigEndian.Uint64(r.Value[len(r.Value)-8:]) != 0 {
				delete(zero, r.Value[2])
			}
		}
	}
	if len(zero) > 0 {
		b.t.Errorf("these metrics stay zero: %v", zero)
	}
}
