package migrate

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/zookeeper/rollback"
	"github.com/highwater/highwater/internal/zookeeper/zktree"
)

// finding is a text about a broker. Brokers with the same finding share a line.
type finding struct {
	blocks bool
	text   string
}

// examined is what check has learned about one broker.
type examined struct {
	findings []finding
	settings settings // nil if they are unknown
	inFile   settings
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
	protocols := map[string]bool{}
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
		protocols[e.settings["listener.security.protocol.map"]] = true
	}
	if len(protocols) == 1 { // otherwise one line for all might change a listener's security
		k.protocols = slices.Collect(maps.Keys(protocols))[0]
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
		e.settings, e.inFile, err = k.settingsOf(b)
	}
	if migrates {
		e.add(false, "%s is true already", migrationKey)
	}
	switch {
	case errors.Is(err, kerr.ClusterAuthorizationFailed):
		e.add(false, "the controllers may not read the settings, so these are unchecked. They need ClusterAction there, and this check DescribeConfigs. "+
			"inter.broker.protocol.version must be 3.6 to 3.9, and the same on all brokers. "+
			"Copy the settings that highwater docs reference/migration-settings lists")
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
	} else {
		e.version = v
		if strings.Contains(strings.Trim(s["log.dirs"], ", "), ",") && !v.Facts().DirectoryAssignmentSupported {
			e.add(true, "several log.dirs need inter.broker.protocol.version 3.7 or later, not %s", text)
		}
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
	k.examineControllerSettings(e)
	k.examineHiddenSettings(e)
}

// controllerKeys are applied by the broker that is the controller, or that gets the request. From
// the copy on, the controllers apply their own values. The guide has the same list.
var controllerKeys = []string{
	"num.partitions", "default.replication.factor", "delete.topic.enable", "min.insync.replicas",
	"unclean.leader.election.enable", "unclean.leader.election.interval.ms",
	"auto.leader.rebalance.enable", "leader.imbalance.check.interval.seconds",
	"delegation.token.max.lifetime.ms", "delegation.token.expiry.time.ms", "delegation.token.expiry.check.interval.ms",
	"controller.quota.window.num", "controller.quota.window.size.seconds",
	"ssl.principal.mapping.rules", "sasl.kerberos.principal.to.local.rules", "remote.log.storage.system.enable",
}

// lostKeys are like controllerKeys, but the controllers have nothing with the same name.
var lostKeys = []struct{ key, text string }{
	{"create.topic.policy.class.name", cannotLoad}, {"alter.config.policy.class.name", cannotLoad},
	{"principal.builder.class", cannotLoad}, {"client.quota.callback.class", cannotLoad},
	{"leader.imbalance.per.broker.percentage", "From the copy on, leaders go back to their preferred brokers at any imbalance"},
	{"zookeeper.session.timeout.ms", "From the copy on, the controllers' broker.session.timeout.ms decides when a broker has failed"},
}

const cannotLoad = "From the copy on, the controllers decide, and they cannot load it"

func (k *checker) examineControllerSettings(e *examined) {
	differs := func(key string) (ours string, _ bool) {
		ours, given := k.file.Static(key)
		if known := config.BrokerTable.Lookup(key); known != nil && !given {
			ours = known.Default
		}
		return ours, e.inFile.has(key) && !strings.EqualFold(e.inFile[key], strings.TrimSpace(ours))
	}
	for _, key := range controllerKeys {
		// The controllers' file may also have a key that the broker leaves at its default.
		ours, other := differs(key)
		if _, given := k.file.Static(key); other || (given && e.settings.has(key) && !strings.EqualFold(e.settings[key], strings.TrimSpace(ours))) {
			e.add(false, "%s is %s, but from the copy on, the controllers' value %v counts. Set it in %s", key, e.settings[key], ours, k.path)
		}
	}
	for _, lost := range lostKeys {
		if _, other := differs(lost.key); other {
			e.add(false, "%s is set. %s", lost.key, lost.text)
		}
	}
	var defaults []string
	for _, key := range config.TopicTable.Keys {
		for _, s := range key.Synonyms {
			if _, other := differs(s.Name); other && !slices.Contains(controllerKeys, s.Name) {
				defaults = append(defaults, s.Name+"="+e.inFile[s.Name])
			}
		}
	}
	if len(defaults) > 0 {
		e.add(false, "the defaults for topics include %s. They stay in force, but the controllers check and report the configs of a new topic with their own. Set them in %s",
			strings.Join(defaults, ", "), k.path)
	}
}

// examineHiddenSettings is about the keys whose values a broker doesn't reveal.
func (k *checker) examineHiddenSettings(e *examined) {
	for _, pair := range [][2]string{{"password.encoder.secret", "password.encoder.secret"},
		{"delegation.token.secret.key", "delegation.token.secret.key"}, {"delegation.token.master.key", "delegation.token.secret.key"}} {
		if ours, _ := k.file.Static(pair[1]); e.settings.has(pair[0]) && ours == "" {
			e.add(false, "%s is set. Give the controllers the same value, as %s", pair[0], pair[1])
		} else if e.settings.has(pair[0]) && pair[0] != pair[1] {
			e.add(false, "%s is set. The controllers' %s must have the same value", pair[0], pair[1])
		}
	}
	for _, key := range []string{"super.users", everyoneKey} {
		if e.settings.has(key) {
			e.add(false, "%s is set, to a value that brokers don't reveal. From the copy on, the controllers decide who may change topics, configs and ACLs. "+
				"Copy it from the broker's file to %s", key, k.path)
		}
	}
	if ours, _ := k.file.Static(everyoneKey); strings.EqualFold(ours, "true") && e.settings.has("authorizer.class.name") && !e.settings.has(everyoneKey) {
		e.add(false, "%s is not set, but it is true in %s. From the copy on, everybody could change what has no ACL. Use super.users instead", everyoneKey, k.path)
	}
}

const everyoneKey = "allow.everyone.if.no.acl.found"

const aclAuthorizer = rollback.ACLAuthorizer
