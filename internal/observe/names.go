package observe

import "strings"

// Profile is a way to derive Prometheus names from Kafka's MBeans. Kafka leaves that to the rules
// of an exporter, so each family of dashboards expects slightly different names.
type Profile int

const (
	Strimzi   Profile = iota // BytesInPerSec becomes …_bytesin_total
	Confluent                // BytesInPerSec becomes …_bytesinpersec
	Reporter                 // Strimzi's metrics reporter: …_bytesinpersec_total
	mbeans                   // not for Prometheus; see beans.go
)

var profiles = map[string]Profile{"": Strimzi, "strimzi": Strimzi, "confluent": Confluent, "reporter": Reporter}

// joined lists the types whose dashes a profile drops. Other dashes become underscores.
var joined = map[Profile]map[string]bool{
	Strimzi:   {"raft-metrics": true, "raft-channel-metrics": true, "broker-metadata-metrics": true},
	Confluent: {"socket-server-metrics": true},
}

// renamed lists the families and labels for which a profile has a rule of its own.
var renamed = map[Profile]map[string]string{
	Strimzi: {
		"kafka_server_socket_server_metrics_connections": "kafka_server_socket_server_metrics_connections_software",
		"kafka_network_acceptor_acceptorblockedpercent":  "kafka_network_acceptor_acceptorblockedpercent_count",
	},
	Confluent: {"clientSoftwareName": "client_software_name", "clientSoftwareVersion": "client_software_version"},
}

// Beans stands for Kafka's MBeans with the same domain and type. The help text of their families
// consists of the domain, the type and the name, so that they can be found in Kafka's manual.
type Beans struct {
	w           *Writer
	domain, typ string
}

// Beans returns the MBeans of a domain, such as kafka.server, and a type, such as ReplicaManager.
func (w *Writer) Beans(domain, typ string) Beans { return Beans{w, domain, typ} }

// Gauge begins the gauge with Kafka's name or attribute.
func (b Beans) Gauge(name string) *Family { return b.family(name, name, gauge) }

// Counter begins the count of one of Kafka's meters, or an attribute that ends in -total.
func (b Beans) Counter(name string) *Family {
	if base, ok := strings.CutSuffix(name, "PerSec"); ok && b.w.profile == Strimzi {
		return b.family(name, base+"_total", counter)
	}
	if b.w.profile != Reporter {
		return b.family(name, name, counter)
	}
	if base, ok := strings.CutSuffix(name, "-total"); ok {
		return b.family(name, base, gauge)
	}
	return b.family(name, name+"_total", counter)
}

// Histogram begins one of Kafka's histograms, which is a summary for Prometheus.
func (b Beans) Histogram(name string) *Family { return b.family(name, name, summary) }

// Text writes an attribute whose value is a string. For Prometheus, it is a label.
func (b Beans) Text(name, value string) {
	if b.w.profile == mbeans {
		addSample(b.beanFamily(name, gauge), value, nil)
		return
	}
	exported := name
	if b.w.profile == Reporter {
		exported += "_info"
	}
	b.family(name, exported, gauge).Int(1, b.w.Label(underscores.Replace(name), value))
}

var underscores = strings.NewReplacer(".", "_", "-", "_")

// family begins the family for Kafka's name. exported is the last part of its name in the profile.
func (b Beans) family(name, exported string, k kind) *Family {
	if b.w.profile == mbeans {
		return b.adapt(&Family{w: b.w, beans: b.beanFamily(name, k)}, name)
	}
	typ := b.typ
	if joined[b.w.profile][typ] {
		typ = strings.ReplaceAll(typ, "-", "")
	}
	exported = strings.ToLower(underscores.Replace(b.domain + "_" + typ + "_" + exported))
	return b.adapt(b.w.family(b.w.rename(exported), k, b.domain+":type="+b.typ+" "+name), name)
}

func (w *Writer) rename(name string) string {
	if other, ok := renamed[w.profile][name]; ok {
		return other
	}
	return name
}
