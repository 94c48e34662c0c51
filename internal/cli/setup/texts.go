package setup

import (
	"fmt"
	"strings"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/metadata/topicrules"
)

// The names in the cluster's directory, and in a host's folder.
const (
	clusterFile        = "cluster.json"
	trustFile          = "ca.pem"
	caKeyFile          = "ca.key"
	adminFile          = "admin.properties"
	adminPasswordFile  = "admin.password"
	prometheusDir      = "prometheus"
	scrapePasswordFile = "prometheus.password"

	identityFile = "node.json"
	configFile   = "server.properties"
	keystoreFile = "node.pem"
)

// reservedNames can't be the folders of hosts.
var reservedNames = []string{clusterFile, trustFile, caKeyFile, adminFile, adminPasswordFile, prometheusDir}

// configDir is where the Debian package's unit looks for the configuration.
const configDir = "/etc/highwater"

// serverProperties returns a node's file. Only the rack needs escapes: the rest is checked or ours.
func (c cluster) serverProperties(h host, scrapePassword string) []byte {
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	var listeners, advertised []string
	listen := func(name, port string) {
		listeners, advertised = append(listeners, name+"://:"+port), append(advertised, name+"://"+h.address(port))
	}
	if h.Broker {
		listen("CLIENT", clientPort)
		listen("INTERNAL", internalPort)
	}
	if h.Controller {
		listen("CONTROLLER", controllerPort)
	}
	line("# highwater init wrote this file. You may edit it; highwater config check explains it.")
	line("process.roles=%s", h.roles(","))
	line("node.id=%d", h.ID)
	if h.Rack != "" {
		line("%s", config.FormatProperty("broker.rack", h.Rack))
	}
	line(`log.dirs=/var/lib/highwater/data
highwater.server.log.file=/var/log/highwater/server.log

listeners=%s
advertised.listeners=%s
listener.security.protocol.map=CLIENT:SASL_SSL,INTERNAL:SSL,CONTROLLER:SSL
inter.broker.listener.name=INTERNAL
controller.listener.names=CONTROLLER
controller.quorum.bootstrap.servers=%s`, strings.Join(listeners, ","), strings.Join(advertised, ","), c.controllers())
	if h.Controller {
		line("controller.quorum.auto.join.enable=true")
	}
	line(`
# Nodes know each other by their certificates. Clients log in, and may do what an ACL allows.
ssl.keystore.type=PEM
ssl.keystore.location=%[1]s/%[2]s
ssl.truststore.type=PEM
ssl.truststore.location=%[1]s/%[3]s
ssl.client.auth=required
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:CN=%[4]s;User:admin`, configDir, keystoreFile, trustFile, c.subject())
	if h.Broker {
		line("sasl.enabled.mechanisms=SCRAM-SHA-512")
		line("listener.name.client.scram-sha-512.sasl.jaas.config=%s required;", scramModule)
	}
	line(`
# Health checks, metrics and the web console.
highwater.http.listener=https://:%s
highwater.http.users=prometheus:%s
listener.name.http.ssl.client.auth=none

auto.create.topics.enable=false
log.retention.hours=168`, metricsPort, scrapePassword)
	if c.Replicas == 3 {
		line("default.replication.factor=3\nmin.insync.replicas=2")
	} else { // the defaults for other topics grow with the cluster
		b.WriteString(config.FormatInternalReplication(c.Replicas, inSync(c.Replicas)))
	}
	line(`
# The rules for topics. A cluster-wide value, from highwater configs, overrides a line.
%s=%d
%s=%d
highwater.topic.rules.unclean.elections=false
highwater.topic.rules.max.partitions=0
highwater.topic.rules.max.retention.ms=-1
highwater.topic.rules.exempt=`, topicrules.MinReplicasKey, c.Replicas, topicrules.MinISRKey, inSync(c.Replicas))
	return []byte(b.String())
}

// checkProperties refuses now what config check would refuse on the host. In practice, that is a
// rack which looks like a slip, such as one that ends with a comment.
func checkProperties(h host, text []byte) error {
	p, err := config.ParseProperties(text)
	if err != nil {
		return err
	}
	for _, f := range config.Explain(configFile, p).Findings {
		if isMistake(f) {
			return fmt.Errorf("config check would refuse the file of %s, so choose another name or rack: %s", h.Name, f.Text)
		}
	}
	return nil
}

func isMistake(f config.Finding) bool {
	return f.Level == config.LevelError || f.Level == config.LevelMistake
}

const scramModule = "org.apache.kafka.common.security.scram.ScramLoginModule"

func adminProperties(trustPath, password string) []byte {
	return fmt.Appendf(nil, `security.protocol=SASL_SSL
ssl.truststore.type=PEM
%s
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=%s required username="admin" password="%s";
`, config.FormatProperty("ssl.truststore.location", trustPath), scramModule, password)
}

// prometheusConfig has each target in a file of its own, so that a new host changes no file.
const prometheusConfig = `global: {scrape_interval: 15s, evaluation_interval: 15s}
rule_files: [alerts.yaml]
# Put in the address of your Alertmanager:
#alerting: {alertmanagers: [{static_configs: [{targets: ["alertmanager.example.com:9093"]}]}]}
scrape_configs:
  - job_name: kafka
    scheme: https
    tls_config: {ca_file: ca.pem}
    basic_auth: {username: prometheus, password_file: prometheus.password}
    file_sd_configs: [{files: ["targets/*.json"]}]
`

func prometheusTarget(h host) []byte {
	return fmt.Appendf(nil, "[{\"targets\": [%q]}]\n", h.address(metricsPort))
}
