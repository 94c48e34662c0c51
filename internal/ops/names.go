package ops

import "strings"

// Profile is a way to derive Prometheus names from Kafka's MBeans. Kafka leaves that to the rules
// of an exporter, so each family of dashboards expects slightly different names.
type Profile int

const (
	Strimzi   Profile = iota // BytesInPerSec becomes …_bytesin_total
	Confluent                // BytesInPerSec becomes …_bytesinpersec
)

var profiles = map[string]Profile{"": Strimzi, "strimzi": Strimzi, "confluent": Confluent}

// joined lists the types whose dashes a profile drops. Other dashes become underscores.
var joined = map[Profile]map[string]bool{
	Strimzi:   {"raft-metrics": true, "broker-metadata-metrics": true},
	Confluent: {"socket-server-metrics": true},
}

// Beans stands for Kafka's MBeans with the same domain and type. The help text of their families
// consists of the domain, the type and the name, so that they can be found in Kafka's manual.
type Beans struct {
	w            *Writer
	prefix, help string
}

// Beans returns the MBeans of a domain, such as kafka.server, and a type, such as ReplicaManager.
func (w *Writer) Beans(domain, typ string) Beans {
	help := domain + ":type=" + typ + " "
	if joined[w.profile][typ] {
		typ = strings.ReplaceAll(typ, "-", "")
	}
	return Beans{w, domain + "_" + typ + "_", help}
}

// Gauge begins the gauge with Kafka's name or attribute.
func (b Beans) Gauge(name string) *Family { return b.w.Gauge(b.name(name), b.help+name) }

// Counter begins the count of one of Kafka's meters, or an attribute that ends in -total.
func (b Beans) Counter(name string) *Family {
	exported := name
	if base, ok := strings.CutSuffix(name, "PerSec"); ok && b.w.profile == Strimzi {
		exported = base + "_total"
	}
	return b.w.Counter(b.name(exported), b.help+name)
}

// Histogram begins one of Kafka's histograms, which is a summary for Prometheus.
func (b Beans) Histogram(name string) *Family {
	return b.w.family(b.name(name), "summary", b.help+name)
}

var underscores = strings.NewReplacer(".", "_", "-", "_")

func (b Beans) name(name string) string { return strings.ToLower(underscores.Replace(b.prefix + name)) }
