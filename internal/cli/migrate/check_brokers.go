package migrate

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/cluster/migration/zktree"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
)

// finding is a text about a broker. Brokers with the same finding share a line.
type finding struct {
	blocks bool
	text   string
}

// examined is what check has learned about one broker.
type examined struct {
	findings []finding
	settings settings         // nil if they are unknown
	version  metadata.Version // 0 if it is unknown or unfit
}

func (e *examined) add(blocks bool, format string, args ...any) {
	e.findings = append(e.findings, finding{blocks, fmt.Sprintf(format, args...)})
}

func (k *checker) checkBrokers(brokers []zktree.Broker) {
	if k.brokers == nil { // checkFile has said why
		return
	}
	var order []finding
	found, versions := map[finding][]kafka.BrokerID{}, map[metadata.Version][]kafka.BrokerID{}
	for i, e := range askAll(brokers, k.examine) {
		for _, f := range e.findings {
			if found[f] == nil {
				order = append(order, f)
			}
			found[f] = append(found[f], brokers[i].ID)
		}
		if e.version != 0 {
			versions[e.version] = append(versions[e.version], brokers[i].ID)
		}
		k.protocols = cmp.Or(k.protocols, e.settings["listener.security.protocol.map"])
	}
	for _, f := range order {
		if f.blocks {
			k.block("On %s: %s", named(found[f]), f.text)
		} else {
			k.note("On %s: %s", named(found[f]), f.text)
		}
	}
	var parts []string
	for _, k.version = range slices.Sorted(maps.Keys(versions)) {
		parts = append(parts, fmt.Sprintf("%v on %s", k.version, named(versions[k.version])))
	}
	if len(parts) > 1 {
		k.version = 0
		k.block("inter.broker.protocol.version must be the same on all brokers, but is %s", strings.Join(parts, ", and "))
	}
}

func (k *checker) examine(b zktree.Broker) (e examined) {
	listener := k.file.InterBrokerListener
	if theirs, ok := b.Protocols[listener]; ok && theirs != k.file.Protocols[listener] {
		e.add(true, "the listener %s uses %s, but listener.security.protocol.map in %s says %s", listener, theirs, k.path, k.file.Protocols[listener])
		return e
	}
	if _, ok := b.Address(k.file.ControllerListenerNames[0]); ok {
		e.add(true, "a listener has the name %s, like the controllers'. Choose another one in controller.listener.names", k.file.ControllerListenerNames[0])
	}
	migrates, err := k.migrates(b)
	if err == nil {
		e.settings, err = k.settingsOf(b)
	}
	if migrates {
		e.add(false, "%s is true already", migrationKey)
	}
	switch {
	case errors.Is(err, kerr.ClusterAuthorizationFailed):
		e.add(false, "the controllers may not read the settings, so these are unchecked. They need ClusterAction there, and this check DescribeConfigs. "+
			"inter.broker.protocol.version must be 3.6 to 3.9, and the same on all brokers")
	case err != nil:
		e.add(true, "the controller's requests to the listener %s would fail: %v", listener, err)
	default:
		k.examineSettings(&e, b.ID)
	}
	return e
}

func (k *checker) examineSettings(e *examined, id kafka.BrokerID) {
	s := e.settings
	text := s["inter.broker.protocol.version"]
	if v, ok := metadata.VersionFromName(text); !ok || !v.Migratable() {
		e.add(true, "inter.broker.protocol.version is %s. Upgrade to Kafka 3.6 to 3.9, and set it to that release", cmp.Or(text, "unknown"))
	} else if e.version = v; strings.Contains(strings.Trim(s["log.dirs"], ", "), ",") && !v.Facts().DirectoryAssignmentSupported {
		e.add(true, "several log.dirs need inter.broker.protocol.version 3.7 or later, not %s", text)
	}
	if strings.HasPrefix(s["broker.id"], "-") {
		e.add(false, "broker.id is generated, which the migration mode refuses. Also set broker.id=%d and broker.id.generation.enable=false", id)
	}
	if theirs := s["inter.broker.listener.name"]; theirs != "" && !strings.EqualFold(theirs, k.file.InterBrokerListener) {
		e.add(false, "inter.broker.listener.name is %s, but the controllers would use the listener %s", theirs, k.file.InterBrokerListener)
	}
	if s.has("control.plane.listener.name") {
		e.add(false, "control.plane.listener.name is set. The controllers don't use that listener, and it must be removed for KRaft mode")
	}
	if class := s["authorizer.class.name"]; class != "" && class != aclAuthorizer {
		e.add(false, "the authorizer is %s. Only ACLs in the format of Kafka's own are copied", class)
	} else if class != "" && k.file.AuthorizerClassName() == "" {
		e.add(false, "there is an authorizer, but %s has none. The controllers would not check the requests that brokers pass on", k.path)
	}
	// In ZooKeeper mode, the broker that is the controller applies these.
	for _, ours := range []struct {
		key   string
		value any
	}{
		{"num.partitions", k.file.NumPartitions()}, {"default.replication.factor", k.file.DefaultReplicationFactor()},
		{"unclean.leader.election.enable", k.file.UncleanLeaderElectionEnable()}, {"auto.leader.rebalance.enable", k.file.AutoLeaderRebalanceEnable()},
		{"delete.topic.enable", k.file.DeleteTopicEnable()},
	} {
		if theirs, ok := s[ours.key]; ok && !strings.EqualFold(theirs, fmt.Sprint(ours.value)) {
			e.add(false, "%s is %s, but from the copy on, the controllers' value %v counts. Set it in %s", ours.key, theirs, ours.value, k.path)
		}
	}
	for _, key := range []string{"create.topic.policy.class.name", "alter.config.policy.class.name"} {
		if s.has(key) {
			e.add(false, "%s is set. From the copy on, the controllers decide, and they cannot load it", key)
		}
	}
	for _, key := range []string{"password.encoder.secret", "delegation.token.secret.key"} {
		if ours, _ := k.file.Static(key); ours == "" && s.has(key) {
			e.add(false, "%s is set. Give the controllers the same value", key)
		}
	}
}

const aclAuthorizer = "kafka.security.authorizer.AclAuthorizer"
