package zkclient

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/security/saslconf"
	"github.com/highwater/highwater/internal/security/tlsconf"
)

// Options contains the settings of a Client.
type Options struct {
	Connect string   // the value of zookeeper.connect, for messages
	Servers []string // each as host:port
	Chroot  string   // "" or a path without a final slash

	SessionTimeout    time.Duration // a server that is silent for two thirds of it has failed
	ConnectionTimeout time.Duration // how long a call tries to connect

	SetACL bool              // only this client's identity may change the nodes that it creates
	TLS    *tlsconf.Settings // nil for plain text
	Login  sasl.Mechanism    // nil for none
	// CanonicalHost means that a server's Kerberos principal has the name of its address.
	CanonicalHost bool
}

// keys contains Kafka's keys. Each has the system property of ZooKeeper's client that applies if
// the key is not set, or "".
var keys = map[string]string{
	"zookeeper.connect":               "",
	"zookeeper.session.timeout.ms":    "",
	"zookeeper.connection.timeout.ms": "",
	"zookeeper.set.acl":               "",

	// These have no effect. The first one's default would slow a read down tenfold, and the second
	// one names a Java class.
	"zookeeper.max.in.flight.requests": "",
	"zookeeper.clientCnxnSocket":       "",

	"zookeeper.ssl.client.enable":                     "zookeeper.client.secure",
	"zookeeper.ssl.keystore.location":                 "zookeeper.ssl.keyStore.location",
	"zookeeper.ssl.keystore.password":                 "zookeeper.ssl.keyStore.password",
	"zookeeper.ssl.keystore.type":                     "zookeeper.ssl.keyStore.type",
	"zookeeper.ssl.truststore.location":               "zookeeper.ssl.trustStore.location",
	"zookeeper.ssl.truststore.password":               "zookeeper.ssl.trustStore.password",
	"zookeeper.ssl.truststore.type":                   "zookeeper.ssl.trustStore.type",
	"zookeeper.ssl.protocol":                          "zookeeper.ssl.protocol",
	"zookeeper.ssl.enabled.protocols":                 "zookeeper.ssl.enabledProtocols",
	"zookeeper.ssl.cipher.suites":                     "zookeeper.ssl.ciphersuites",
	"zookeeper.ssl.endpoint.identification.algorithm": "zookeeper.ssl.hostnameVerification",
	"zookeeper.ssl.crl.enable":                        "zookeeper.ssl.crl",
	"zookeeper.ssl.ocsp.enable":                       "zookeeper.ssl.ocsp",
}

// Known reports whether OptionsOf understands a key.
func Known(key string) bool {
	_, ok := keys[key]
	return ok
}

// UnknownKeys returns the zookeeper.* keys that nothing reads, sorted. Those of the migration
// itself don't count.
func UnknownKeys(properties map[string]string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(properties)), func(key string) bool {
		return !strings.HasPrefix(key, "zookeeper.") || Known(key) || strings.HasPrefix(key, "zookeeper.metadata.migration.")
	})
}

// OptionsOf checks the zookeeper.* properties, and loads the key stores and the login. It ignores
// other keys, and contacts nobody.
func OptionsOf(properties map[string]string) (Options, error) {
	p := parser{properties: properties}
	o := Options{Connect: p.text("zookeeper.connect"), SetACL: p.flag("zookeeper.set.acl")}
	session := p.number("zookeeper.session.timeout.ms", 18000) // Kafka's default
	o.SessionTimeout = duration.Millis(session)
	o.ConnectionTimeout = duration.Millis(p.number("zookeeper.connection.timeout.ms", session))
	p.number("zookeeper.max.in.flight.requests", 1)
	o.Servers, o.Chroot = p.connect(o.Connect)
	o.CanonicalHost = strings.EqualFold(cmp.Or(tlsconf.JavaOption("zookeeper.sasl.client.canonicalize.hostname"), "true"), "true")
	if p.flag("zookeeper.ssl.client.enable") {
		o.TLS = p.tls()
	}
	if p.err != nil {
		return Options{}, p.err
	}
	var err error
	if o.Login, err = saslconf.ZooKeeperClient(); err != nil {
		return Options{}, fmt.Errorf("the login for ZooKeeper: %w", err)
	}
	if o.SetACL && o.Login == nil && (o.TLS == nil || p.text("zookeeper.ssl.keystore.location") == "") {
		return Options{}, errors.New("zookeeper.set.acl=true needs the brokers' identity in ZooKeeper; " +
			"name a JAAS file with a Client section in KAFKA_OPTS (-Djava.security.auth.login.config=FILE), " +
			"or set zookeeper.ssl.client.enable and zookeeper.ssl.keystore.location")
	}
	return o, nil
}

// parser reads properties, and keeps the first error.
type parser struct {
	properties map[string]string
	err        error
}

func (p *parser) fail(format string, args ...any) { p.err = cmp.Or(p.err, fmt.Errorf(format, args...)) }

func (p *parser) text(key string) string {
	if value, ok := p.properties[key]; ok || keys[key] == "" {
		return strings.TrimSpace(value)
	}
	return tlsconf.JavaOption(keys[key])
}

func (p *parser) flag(key string) bool {
	value := strings.ToLower(p.text(key))
	if value != "" && value != "true" && value != "false" {
		p.fail("%s=%s is invalid; use true or false", key, p.text(key))
	}
	return value == "true"
}

func (p *parser) number(key string, otherwise int64) int64 {
	if p.text(key) == "" {
		return otherwise
	}
	n, err := strconv.ParseInt(p.text(key), 10, 32)
	if err != nil || n < 1 {
		p.fail("%s=%s is invalid; use a whole number from 1 to 2147483647", key, p.text(key))
	}
	return n
}

// connect parses host:port,host:port/chroot.
func (p *parser) connect(text string) (servers []string, chroot string) {
	const example = "use the brokers' value, such as zk1:2181,zk2:2181/kafka"
	list, rest, _ := strings.Cut(text, "/")
	if rest != "" {
		chroot = "/" + rest
	}
	if (chroot != "" && path.Clean(chroot) != chroot) || (strings.Contains(chroot, ",") && strings.Contains(chroot, ":")) {
		p.fail("zookeeper.connect=%s has an invalid chroot; write it once, after the last server and without a final slash", text)
	}
	for server := range strings.SplitSeq(list, ",") {
		server = strings.TrimSpace(server)
		if server == "" {
			continue
		}
		host, port := server, "2181"
		if i := strings.LastIndexByte(server, ':'); i > strings.LastIndexByte(server, ']') {
			host, port = server[:i], server[i+1:]
		}
		if strings.HasPrefix(host, "[") && strings.HasSuffix(host, "]") {
			host = host[1 : len(host)-1]
		}
		if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 || host == "" || (strings.HasSuffix(host, ":") && host != "::") || strings.ContainsAny(host, "[] \t") {
			p.fail("zookeeper.connect: %q is not a host and a port; %s", server, example)
		}
		servers = append(servers, net.JoinHostPort(host, port))
	}
	if len(servers) == 0 {
		p.fail("zookeeper.connect names no server; %s", example)
	}
	return servers, chroot
}

var sslKey = regexp.MustCompile(`(^|[\s(])ssl\.`)

// withOwnKeys returns the text of an error of package tlsconf, with ZooKeeper's names for its keys.
func withOwnKeys(err error) string {
	text := strings.ReplaceAll(err.Error(), "ssl.key.password", "ssl.keystore.password")
	return sslKey.ReplaceAllString(text, "${1}zookeeper.ssl.")
}

func (p *parser) tls() *tlsconf.Settings {
	for _, key := range []string{"zookeeper.ssl.crl.enable", "zookeeper.ssl.ocsp.enable"} {
		if p.flag(key) {
			p.fail("%s=true is not supported, because revoked certificates are not looked up; "+
				"set it to false, if you accept that a server with a revoked certificate is then trusted", key)
		}
	}
	settings, err := tlsconf.Load(p.ssl)
	if err != nil {
		p.fail("%s", withOwnKeys(err))
	}
	return settings
}

// ssl returns the value for an ssl.* key of package tlsconf.
func (p *parser) ssl(key string) string {
	key = "zookeeper." + key
	value := p.text(key)
	switch key {
	case "zookeeper.ssl.key.password": // ZooKeeper has one password for a store and its key
		return p.text("zookeeper.ssl.keystore.password")
	case "zookeeper.ssl.enabled.protocols":
		if value == "" && p.text("zookeeper.ssl.protocol") == "TLSv1.2" {
			return "TLSv1.2"
		}
	case "zookeeper.ssl.endpoint.identification.algorithm":
		if _, set := p.properties[key]; set {
			return value
		}
		if strings.EqualFold(value, "false") { // the system property is a flag
			return ""
		}
		return "HTTPS"
	}
	if !Known(key) {
		return ""
	}
	return value
}
