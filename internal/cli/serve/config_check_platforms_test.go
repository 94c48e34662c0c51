package serve

import (
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/cli/tool/tooltest"
)

// TestWaysOfRunningKafka has what ties a platform to Java's Kafka, apart from monitoring, OAuth and
// Cruise Control. Each either works, or `config check` names it.
func TestWaysOfRunningKafka(t *testing.T) {
	const (
		plain = "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@h:9093\ncontroller.listener.names=C\ninter.broker.listener.name=INNER\n" +
			"listeners=INNER://h:9091,CLIENT://h:9092,C://h:9093\nlistener.security.protocol.map=INNER:PLAINTEXT,CLIENT:SASL_PLAINTEXT,C:PLAINTEXT\n" +
			"sasl.enabled.mechanisms=PLAIN\n" + onClient + "plain.sasl.jaas.config=" + tooltest.PlainModule + "user_ann=hunter2;\n"
		secrets   = "config.providers=s,e\nconfig.providers.s.class=io.strimzi.kafka.KubernetesSecretConfigProvider\nconfig.providers.e.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n"
		inPod     = "KUBERNETES_SERVICE_HOST=fake"
		withJars  = "CLASSPATH=/opt/plugins/*"
		zooKeeper = "broker.id=1\nzookeeper.connect=h:2181\nlisteners=PLAINTEXT://h:9092\n"
		strimzi   = "process.roles=broker,controller\nnode.id=${e:STRIMZI_BROKER_ID}\ncontroller.quorum.voters=1@h:9090\ncontroller.listener.names=C\n" +
			"listeners=SSL://h:9091,C://h:9090\ninter.broker.listener.name=SSL\nlistener.security.protocol.map=SSL:SSL,C:SSL\n" + secrets +
			"ssl.keystore.type=PEM\nssl.keystore.key=${s:n/pod:pod.key}\nssl.keystore.certificate.chain=${s:n/pod:pod.crt}\n" +
			"ssl.truststore.type=PEM\nssl.truststore.certificates=${s:n/pod:ca*}\nssl.client.auth=required\n"
		strimziEnv = inPod + " STRIMZI_BROKER_ID=1 KAFKA_CLUSTER_NAME=c KAFKA_HEAP_OPTS=-Xmx1G"
	)
	for _, c := range []struct {
		name, file, env string
		starts          bool
		finding         string // "" means that the check passes
	}{
		{"Strimzi", strimzi, strimziEnv, true, ""},
		{"Strimzi outside its pod", strimzi, "STRIMZI_BROKER_ID=1", false, "error .*Secret n/pod.*not a pod.*Run this in the node's pod"},
		{"Strimzi without a Secret", strimzi + "broker.rack=${s:gone:rack}", strimziEnv, false, "error .*Secret gone.*not found"},
		{"Strimzi's quotas", strimzi + "client.quota.callback.class=io.strimzi.kafka.quotas.StaticQuotaCallback\n" +
			"client.quota.callback.static.kafka.admin.ssl.keystore.key=${s:n/pod:hidden}", strimziEnv, false, "error .*StaticQuotaCallback.*spec.kafka.quotas"},
		{"an installer's service", plain, withJars + " KAFKA_HEAP_OPTS=-Xmx6G KAFKA_LOG4J_OPTS=-Dlog4j.configuration=file:log4j.properties", true, ""},
		{"ZooKeeper", zooKeeper, "KAFKA_OPTS=-Dzookeeper.sasl.client=true", false, "error .*highwater migrate"},
		{"ZooKeeper and Ranger", zooKeeper + "authorizer.class.name=org.apache.ranger.authorization.kafka.authorizer.RangerKafkaAuthorizer", withJars, false, "error .*RangerKafkaAuthorizer"},
		{"OPA", plain + "authorizer.class.name=org.openpolicyagent.kafka.OpaAuthorizer", withJars, false, "error .*OpaAuthorizer.*StandardAuthorizer"},
		{"LDAP", plain + onClient + "plain.sasl.server.callback.handler.class=com.acme.Ldap", withJars, false, "error .*acme.Ldap.*SCRAM"},
		{"a principal builder", plain + "principal.builder.class=com.acme.Names", withJars, false, "error .*acme.Names.*mapping.rules"},
		{"a policy for topics", plain + "create.topic.policy.class.name=com.acme.Topics", withJars, false, "error .*acme.Topics.*highwater.topic.rules.*limit Create"},
		{"a policy for configs", plain + "alter.config.policy.class.name=com.acme.Configs", withJars, false, "error .*acme.Configs.*highwater.topic.rules.*limit AlterConfigs"},
		{"a quota callback", plain + "client.quota.callback.class=com.acme.Quotas", withJars, false, "error .*acme.Quotas.*kafka-configs"},
		{"Confluent Server", plain + "confluent.tier.enable=true\nconfluent.balancer.enable=true", withJars, true, "mistake .*Confluent's tiered storage.*\nmistake .*balance"},
		{"Confluent's secrets", plain + "config.providers=p\nconfig.providers.p.class=io.confluent.kafka.security.config.provider.SecurePassConfigProvider",
			"CONFLUENT_SECURITY_MASTER_KEY=hunter2", false, "error .*SecurePassConfigProvider.*FileConfigProvider"},
		{"tiered storage", plain + "remote.log.storage.system.enable=true", withJars, false, "error .*tiered storage"},
	} {
		t.Run(c.name, func(t *testing.T) {
			b := newBench(t)
			t.Setenv("KUBERNETES_SERVICE_HOST", "")
			for v := range strings.FieldsSeq(c.env) {
				name, value, _ := strings.Cut(v, "=")
				if v == inPod {
					b.fakeSecrets()
				} else {
					t.Setenv(name, value)
				}
			}
			file := b.prepare(c.file)
			status, _, findings := b.check(file)
			if (status == 0) != (c.finding == "") || !regexp.MustCompile(c.finding).MatchString(findings) {
				t.Errorf("status %d; want %q in\n%s", status, c.finding, findings)
			}
			if started, log := b.start(file, nil); started != c.starts || strings.Contains(log, "hunter2") {
				t.Errorf("started: %t\n%s", started, log)
			}
		})
	}
}

// fakeSecrets gives the config providers the Secret n/pod, with the bench's certificates.
func (b *bench) fakeSecrets() {
	before := tool.Providers
	b.t.Cleanup(func() { tool.Providers = before })
	const begin = "-----BEGIN CERTIFICATE"
	tool.Providers.Kubernetes = func(_, namespace, name string) (map[string]string, error) {
		if namespace != "n" || name != "pod" {
			return nil, errors.New("not found")
		}
		own, err1 := os.ReadFile(b.files + "/node.pem")
		ca, err2 := os.ReadFile(b.files + "/ca.pem")
		key, cert, _ := strings.Cut(string(own), begin)
		_, authority, _ := strings.Cut(string(ca), begin)
		return map[string]string{"pod.key": key, "pod.crt": begin + cert, "ca.crt": begin + authority, "hidden": "hunter2"}, errors.Join(err1, err2)
	}
}
