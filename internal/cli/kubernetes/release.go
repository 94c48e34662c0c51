package kubernetes

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/safety"
)

// The chart passes its values as JSON in these variables.
const (
	releaseVariable = "HIGHWATER_RELEASE"
	goalVariable    = "HIGHWATER_GOAL"
)

// The chart has the same ports and paths.
const (
	internalPort   = 9091
	clientPort     = 9092
	controllerPort = 9093
	externalPort   = 9094
	httpPort       = 9404

	logDir     = "/var/lib/kafka/data/log" // below the volume's root, which may have lost+found
	configDir  = "/etc/highwater"
	tlsDir     = "/etc/highwater-tls"
	usersDir   = "/etc/highwater-users"
	metricsDir = "/etc/highwater-metrics"
)

const controllerListener = "CONTROLLER"

// firstController is the id of the first separate controller. The chart allows fewer brokers.
const firstController = 9000

// release has the values that a node's configuration depends on. A change makes all pods outdated,
// which is why the number of nodes is not among them.
type release struct {
	Cluster, Namespace, Domain string // Cluster begins the names of all objects
	Separate                   bool   // the controllers have pods of their own
	Voters                     int    // the first so many controllers vote
	Replicas                   int    // the default replication factor
	TLS                        bool
	TLSMounted                 bool // a node's own container has the files of tls.secret, and not only prepare
	ClientAuth                 string
	Admin                      string // the SASL user of nodes and jobs; "" means no SASL
	MetricsLogin               bool   // the HTTP listener has TLS and a user
	RackLabel                  string // "" means no racks
	ExternalType, ExternalHost string // "" means no access from outside, and the service's address
	Config                     map[string]any
}

// goal has the values that only the jobs need.
type goal struct {
	Nodes          int
	Restart        string // one of the following policies
	AllTopics      bool   // growth adds replicas to the users' topics too
	Throttle       int64
	TimeoutSeconds int
	// ControllerConfig is what separate controllers have on top of Config.
	ControllerConfig map[string]any
}

// The values of upgrade.restart other than the default, whenSafe.
const (
	evenIfUnreplicated = "evenIfUnreplicated"
	allAtOnce          = "allAtOnce"
)

// decode ignores unknown fields, so that a newer chart can go back to an older image.
func decode(variable, text string, to any) error {
	if text == "" {
		return fmt.Errorf("%s is not set; this command only works in a pod of the Helm chart", variable)
	}
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber() // a float would be printed with an exponent
	if err := d.Decode(to); err != nil {
		return fmt.Errorf("read %s: %w", variable, err)
	}
	return nil
}

func (r *release) controllerSet() string { return r.Cluster + "-controller" }

// sets returns the names of the StatefulSets, the brokers' first.
func (r *release) sets() []string {
	if r.Separate {
		return []string{r.Cluster, r.controllerSet()}
	}
	return []string{r.Cluster}
}

func (r *release) podOf(id kafka.BrokerID) string {
	if id >= firstController {
		return fmt.Sprintf("%s-%d", r.controllerSet(), id-firstController)
	}
	return fmt.Sprintf("%s-%d", r.Cluster, id)
}

// idOf is the inverse of podOf.
func (r *release) idOf(pod string) (id kafka.BrokerID, ok bool) {
	n, err := strconv.ParseUint(pod[strings.LastIndexByte(pod, '-')+1:], 10, 16)
	id = kafka.BrokerID(n)
	if pod != r.podOf(id) {
		id += firstController
	}
	return id, err == nil && pod == r.podOf(id)
}

func (r *release) host(id kafka.BrokerID) string {
	return fmt.Sprintf("%s.%s-nodes.%s.svc.%s", r.podOf(id), r.Cluster, r.Namespace, r.Domain)
}

func (r *release) address(id kafka.BrokerID, port int) string {
	return net.JoinHostPort(r.host(id), strconv.Itoa(port))
}

func (r *release) addresses(ids []kafka.BrokerID, port int) string {
	var list []string
	for _, id := range ids {
		list = append(list, r.address(id, port))
	}
	return strings.Join(list, ",")
}

func series(first kafka.BrokerID, n int) (ids []kafka.BrokerID) {
	for i := range kafka.BrokerID(n) {
		ids = append(ids, first+i)
	}
	return ids
}

func (r *release) voters() []kafka.BrokerID {
	if r.Separate {
		return series(firstController, r.Voters)
	}
	return series(0, r.Voters)
}

// nodes returns the ids of all pods, if there are so many brokers.
func (r *release) nodes(brokers int) []kafka.BrokerID {
	if r.Separate {
		return append(series(0, brokers), r.voters()...)
	}
	return series(0, brokers)
}

func (r *release) protocol() string {
	protocol := "PLAINTEXT"
	if r.TLS {
		protocol = "SSL"
	}
	if r.Admin != "" {
		return "SASL_" + protocol
	}
	return protocol
}

// catalog is the topic of tiered storage. It grows with the cluster, like the internal ones.
var catalog = config.InternalTopic{Name: kafka.RemoteLogMetadata,
	ReplicationFactorKey: "rlmm.config.remote.log.metadata.topic.replication.factor", MinISRKey: "rlmm.config.remote.log.metadata.topic.min.isr"}

var internalTopics = append([]config.InternalTopic{catalog}, config.InternalTopics...)

// settings returns the user's config, and defaults that suit the number of nodes.
func (r *release) settings() map[string]string {
	replicas, minISR := strconv.Itoa(r.Replicas), strconv.Itoa(max(r.Replicas-1, 1))
	p := map[string]string{"default.replication.factor": replicas, minISRKey: minISR}
	for key, n := range config.InternalReplication(replicas, minISR) {
		p[key] = n
	}
	if strings.EqualFold(fmt.Sprint(r.Config["remote.log.storage.system.enable"]), "true") {
		p[catalog.ReplicationFactorKey], p[catalog.MinISRKey] = replicas, minISR
	}
	for key, value := range r.Config {
		p[key] = fmt.Sprint(value)
	}
	return p
}

// number returns a numeric setting. A node doesn't start with an invalid one.
func (r *release) number(key string) int {
	n, _ := strconv.Atoi(strings.TrimSpace(r.settings()[key]))
	return n
}

// place is what a pod learns about its surroundings.
type place struct {
	rack     string
	external string // host:port, or ""
}

// nodeProperties returns the contents of a node's server.properties.
func (r *release) nodeProperties(id kafka.BrokerID, at place, s secrets) map[string]string {
	p := r.settings()
	var roles, listeners, advertised []string
	listen := func(name string, port int, address string) {
		listeners, advertised = append(listeners, fmt.Sprintf("%s://:%d", name, port)), append(advertised, name+"://"+address)
	}
	if id < firstController {
		roles = append(roles, "broker")
		listen("CLIENT", clientPort, r.address(id, clientPort))
		listen("INTERNAL", internalPort, r.address(id, internalPort))
		if at.external != "" {
			listen("EXTERNAL", externalPort, at.external)
		}
	}
	if at.rack != "" {
		p["broker.rack"] = at.rack
	}
	// Without separate controllers, every node is one. So no node ever has to change its roles.
	if id >= firstController || !r.Separate {
		roles = append(roles, "controller")
		listen(controllerListener, controllerPort, r.address(id, controllerPort))
		// This also replaces the voter's old directory after the loss of a volume.
		p["controller.quorum.auto.join.enable"] = strconv.FormatBool(slices.Contains(r.voters(), id))
	}
	// Nobody announces an eviction, so a broker lingers at every stop.
	if key := "highwater.controlled.shutdown.linger.ms"; p[key] == "" && slices.Contains(roles, "broker") {
		p[key] = fmt.Sprint(safety.RestartLinger.Milliseconds())
	}
	var protocols []string
	for _, name := range []string{"CLIENT", "INTERNAL", "EXTERNAL", controllerListener} {
		protocols = append(protocols, name+":"+r.protocol())
		if name == controllerListener || slices.ContainsFunc(listeners, func(l string) bool { return strings.HasPrefix(l, name) }) {
			r.secureListener(p, name, s)
		}
	}
	if r.TLSMounted {
		separateInlineStores(p)
	}
	maps.Copy(p, s.stores)
	maps.Copy(p, map[string]string{
		"node.id": fmt.Sprint(id), "process.roles": strings.Join(roles, ","), "log.dirs": logDir,
		"listeners": strings.Join(listeners, ","), "advertised.listeners": strings.Join(advertised, ","),
		"listener.security.protocol.map": strings.Join(protocols, ","),
		"inter.broker.listener.name":     "INTERNAL", "controller.listener.names": controllerListener,
		"controller.quorum.bootstrap.servers": r.addresses(r.voters(), controllerPort),
	})
	maps.Copy(p, r.httpProperties(s))
	if r.Admin != "" {
		// Controllers can't use SCRAM with each other.
		p["sasl.enabled.mechanisms"], p["sasl.mechanism.inter.broker.protocol"], p["sasl.mechanism.controller.protocol"] = "PLAIN", "PLAIN", "PLAIN"
		p["super.users"] = strings.TrimSuffix("User:"+r.Admin+";"+p["super.users"], ";")
	}
	return p
}

func (r *release) httpProperties(s secrets) map[string]string {
	if !r.MetricsLogin {
		return map[string]string{"highwater.http.listener": fmt.Sprintf("http://:%d", httpPort), "highwater.http.open": "true"}
	}
	return map[string]string{
		// The console would take Kafka's logins, and serve records, past networkPolicy.clients.
		"highwater.console.access": cmp.Or(r.settings()["highwater.console.access"], "none"),
		"highwater.http.listener":  fmt.Sprintf("https://:%d", httpPort), "highwater.http.users": s.scraper,
		"listener.name.http.ssl.client.auth": "none", // the kubelet has no certificate
	}
}

// secureListener adds the keys of one listener that the user's config doesn't have.
func (r *release) secureListener(p map[string]string, name string, s secrets) {
	set := func(key, value string) {
		key = "listener.name." + strings.ToLower(name) + "." + key
		if p[key] == "" {
			p[key] = value
		}
	}
	if r.TLS {
		set("ssl.client.auth", r.ClientAuth)
	}
	if r.Admin == "" {
		return
	}
	login := r.login(s)
	for _, user := range slices.Sorted(maps.Keys(s.passwords)) {
		login += " user_" + user + "=" + quote(s.passwords[user])
	}
	set("plain.sasl.jaas.config", login+";")
	if name == "CLIENT" || name == "EXTERNAL" {
		set("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512")
		set("scram-sha-256.sasl.jaas.config", "org.apache.kafka.common.security.scram.ScramLoginModule required;")
		set("scram-sha-512.sasl.jaas.config", "org.apache.kafka.common.security.scram.ScramLoginModule required;")
	}
}

// login returns the admin's JAAS entry, without the final semicolon.
func (r *release) login(s secrets) string {
	return "org.apache.kafka.common.security.plain.PlainLoginModule required username=" + quote(r.Admin) + " password=" + quote(s.passwords[r.Admin])
}

func quote(s string) string {
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`, "\r", `\r`).Replace(s) + `"`
}

// clientProperties returns the properties with which tools reach the first so many brokers.
func (r *release) clientProperties(s secrets, brokers int) map[string]string {
	p := map[string]string{"security.protocol": r.protocol()}
	if brokers > 0 {
		p["bootstrap.servers"] = r.addresses(series(0, brokers), internalPort)
	}
	maps.Copy(p, s.stores)
	if r.Admin != "" {
		p["sasl.mechanism"], p["sasl.jaas.config"] = "PLAIN", r.login(s)+";"
	}
	return p
}

func propertyList(p map[string]string) (list []client.Property) {
	for _, key := range slices.Sorted(maps.Keys(p)) {
		list = append(list, client.Property{Key: key, Value: p[key]})
	}
	return list
}

// secrets has the contents of the mounted secrets.
type secrets struct {
	stores    map[string]string // ssl.* properties
	passwords map[string]string // by user
	scraper   string            // NAME:PASSWORD for the metrics
}

func (c *command) readSecrets() (secrets, error) {
	s := secrets{stores: map[string]string{}, passwords: map[string]string{}}
	if c.TLS {
		s.stores["ssl.keystore.type"], s.stores["ssl.truststore.type"] = "PEM", "PEM"
		for _, f := range [][2]string{{"tls.key", "ssl.keystore.key"}, {"tls.crt", "ssl.keystore.certificate.chain"}, {"ca.crt", "ssl.truststore.certificates"}} {
			text, err := os.ReadFile(c.path(tlsDir, f[0]))
			if err != nil {
				return s, fmt.Errorf("the secret in tls.secret must exist, and needs the keys tls.key, tls.crt and ca.crt: %w", err)
			}
			s.stores[f[1]] = string(text)
		}
	}
	if c.MetricsLogin {
		var err error
		if s.scraper, err = c.readScraper(); err != nil {
			return s, err
		}
	}
	if c.Admin == "" {
		return s, nil
	}
	files, err := os.ReadDir(c.path(usersDir))
	if err != nil {
		return s, err
	}
	for _, f := range files {
		if strings.HasPrefix(f.Name(), "..") { // the kubelet's own
			continue
		}
		text, err := os.ReadFile(c.path(usersDir, f.Name()))
		if err != nil {
			return s, err
		}
		s.passwords[f.Name()] = strings.TrimRight(string(text), "\r\n")
		if s.passwords[f.Name()] == "" {
			return s, fmt.Errorf("the secret in sasl.secret has an empty password for %s", f.Name())
		}
	}
	if s.passwords[c.Admin] == "" {
		return s, fmt.Errorf("the secret in sasl.secret must exist, and needs the key %s, with the password of the user in sasl.admin", c.Admin)
	}
	return s, nil
}

// readScraper returns the entry of highwater.http.users.
func (c *command) readScraper() (string, error) {
	nameFile, nameErr := os.ReadFile(c.path(metricsDir, "username"))
	passwordFile, passwordErr := os.ReadFile(c.path(metricsDir, "password"))
	if err := cmp.Or(nameErr, passwordErr); err != nil {
		return "", fmt.Errorf("the secret in metrics.secret must exist, and needs the keys username and password: %w", err)
	}
	name, password := strings.TrimSpace(string(nameFile)), strings.TrimSpace(string(passwordFile))
	if name == "" || password == "" || strings.ContainsAny(name, ",:") || strings.Contains(password, ",") {
		return "", errors.New("the secret in metrics.secret needs a username without a colon or comma, and a password without a comma")
	}
	return name + ":" + password, nil
}

// separateInlineStores keeps the user's stores that are values from meeting the locations of
// mountedStores, because a node refuses both forms together. A listener's own store wins.
func separateInlineStores(p map[string]string) {
	delete(p, "ssl.keystore.certificate.chain")
	for inline, location := range map[string]string{"ssl.keystore.key": "ssl.keystore.location", "ssl.truststore.certificates": "ssl.truststore.location"} { // in any order
		delete(p, inline)
		for _, key := range slices.Sorted(maps.Keys(p)) {
			if prefix, ok := strings.CutSuffix(key, inline); ok && p[key] != "" && p[prefix+location] == "" {
				p[prefix+location] = ""
			}
		}
	}
}

// mountedStores returns the properties with which a node and its tools follow tls.secret while the
// pod runs.
func (c *command) mountedStores() map[string]string {
	return map[string]string{
		"ssl.keystore.type": "PEM", "ssl.keystore.location": c.path(tlsDir),
		"ssl.truststore.type": "PEM", "ssl.truststore.location": c.path(tlsDir, "ca.crt"),
	}
}
