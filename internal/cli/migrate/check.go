package migrate

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/vfs/osfs"
	"github.com/highwater/highwater/internal/zookeeper/rollback"
	"github.com/highwater/highwater/internal/zookeeper/zkclient"
	"github.com/highwater/highwater/internal/zookeeper/zktree"
)

const aboutCheck = `Says what would block a migration from ZooKeeper, and how to begin. Changes nothing.

  highwater migrate check controller.properties

It reads the file, its directory and ZooKeeper, and asks each broker as the controller would.
Run it for each controller, on its machine and with its KAFKA_OPTS.
Exit status: 0 if nothing blocks the migration, 1 if something does, 2 for an error.
`

// checker collects the result of check.
type checker struct {
	*command `json:"-"`

	Ready          bool     `json:"ready"`
	ClusterID      string   `json:"clusterId,omitempty"`
	ReleaseVersion string   `json:"releaseVersion,omitempty"`
	Blockers       []string `json:"blockers"`
	Notes          []string `json:"notes"`
	// The rest is empty unless Ready is set.
	Commands    []string `json:"commands,omitempty"`    // for this controller
	BrokerLines []string `json:"brokerLines,omitempty"` // for the file of each broker

	version   metadata.Version // the brokers' inter.broker.protocol.version, or 0 if it is unknown
	protocols string           // all brokers' listener.security.protocol.map, or ""
	formatted bool
}

func (k *checker) block(format string, args ...any) {
	k.Blockers = append(k.Blockers, sentence(fmt.Sprintf(format, args...)))
}

func (k *checker) note(format string, args ...any) {
	k.Notes = append(k.Notes, sentence(fmt.Sprintf(format, args...)))
}

func sentence(text string) string { return strings.TrimSuffix(text, ".") + "." }

func check(c *command) error {
	if err := c.parse(aboutCheck); err != nil {
		return err
	}
	k := &checker{command: c, Blockers: []string{}, Notes: []string{}}
	if err := c.load(); errors.As(err, new(*invalidFile)) {
		k.block("%v", err)
	} else if err != nil {
		return err
	} else if k.checkFile() {
		k.checkCluster()
	}
	if err := c.Env.Context.Err(); err != nil {
		return err
	}
	c.sayList("This blocks the migration:", k.Blockers)
	c.sayList("Notes:", k.Notes)
	k.Ready = len(k.Blockers) == 0
	if k.Ready {
		k.plan()
		c.say("Nothing blocks the migration.")
		c.sayList("1. Start each controller:", k.Commands)
		c.sayList("2. Set this in each broker's file, and restart the brokers one at a time:", k.BrokerLines)
		c.say("3. The copy begins by itself after the last one. Follow it:")
		c.say("  highwater migrate status %s --watch", c.path)
	}
	return c.conclude(k, k.Ready)
}

// checkFile reports whether the file is good enough for asking ZooKeeper.
func (k *checker) checkFile() bool {
	f := k.file
	flag, _ := f.Static(migrationKey)
	if !f.IsController || f.IsBroker {
		k.block("Only a node with process.roles=controller can migrate. Correct that in %s", k.path)
	} else if !f.Migrates() {
		k.block("%s is %s. Set it to true in %s before the first start", migrationKey, cmp.Or(flag, "not set"), k.path)
	}
	if refusal, ok := errors.AsType[*config.RefuseError](f.Refuse()); ok {
		k.block("%s %s", sentence(refusal.Text), refusal.Hint)
	}
	if len(f.Voters) == 1 {
		k.note("There is only one controller. While it is down, no leader can change. Use three")
	}
	for _, key := range zkclient.UnknownKeys(f.StaticMap()) {
		k.note("Nothing reads the key %s", key)
	}
	if _, ok := f.Protocols[f.InterBrokerListener]; !ok {
		k.block("listener.security.protocol.map in %s lacks the inter-broker listener %s. Set inter.broker.listener.name as on the brokers, and add that listener", k.path, f.InterBrokerListener)
	} else if err := k.openBrokers(); err != nil {
		k.block("%v. The controllers need the settings with which the brokers connect to each other", err)
	}
	superUsers, _ := f.Static("super.users")
	if everyone, _ := f.Static(everyoneKey); f.AuthorizerClassName() != "" && superUsers == "" && !strings.EqualFold(everyone, "true") {
		k.block("The controllers have no ACLs before the copy, so their authorizer would refuse every node. List the principals of the brokers and controllers in super.users")
	}
	if err := k.openZooKeeper(); err != nil {
		k.block("%v", err)
		return false
	}
	return true
}

func (k *checker) checkCluster() {
	control, err := k.readControl()
	if err != nil {
		k.block("%v", err)
		return
	}
	k.ClusterID = control.ClusterID
	switch {
	case control.Controller.KRaft():
		k.block("KRaft controller %d has claimed the cluster, so a migration has begun already, or is complete. See highwater migrate status",
			control.Controller.ID)
		return
	case control.Migration.Exists:
		k.note("%s exists, from an earlier start of controllers. Controllers with empty directories replace it", zktree.MigrationPath)
	}
	if len(control.Brokers) == 0 {
		k.block("No broker runs. Start the brokers: only a running cluster can be migrated")
	}
	k.checkBrokers(control.Brokers)
	if contents, _, err := k.readContents(zktree.Patterns); err != nil {
		k.block("%v", err)
	} else {
		k.say("ZooKeeper has the cluster %s with %s running, and %s.", control.ClusterID, tool.Many(len(control.Brokers), "broker"), summary(contents.Image))
		k.checkContents(contents, control)
	}
	if err := k.checkDirectory(control); err != nil {
		k.block("%v", err)
	}
}

func (k *checker) checkContents(contents *zktree.Contents, control zktree.Control) {
	for _, err := range contents.Problems {
		k.block("%v", err)
	}
	replicas, self := contents.Replicas(), kafka.BrokerID(k.file.NodeID)
	for _, id := range slices.Sorted(maps.Keys(replicas)) {
		if !control.Runs(id) {
			k.block("Broker %d is down, and has replicas of %s, such as %v. Start it, or reassign them", id, tool.Many(len(replicas[id]), "partition"), replicas[id][0])
		}
	}
	ids := []kafka.BrokerID{self}
	for _, v := range k.file.Voters {
		if kafka.BrokerID(v.ID) != self {
			ids = append(ids, kafka.BrokerID(v.ID))
		}
	}
	for _, id := range ids {
		if control.Runs(id) || len(replicas[id]) > 0 {
			k.block("A controller and a broker both have the id %d. Give the controller another node.id", id)
		}
	}
	image := contents.Image
	if n := len(slices.Collect(image.ACLs())); n > 0 && k.file.AuthorizerClassName() == "" {
		k.block("ZooKeeper has %s, but %s has no authorizer. Set authorizer.class.name=%s, and super.users", tool.Many(n, "ACL"), k.path, config.StandardAuthorizer)
	}
	if n := len(slices.Collect(image.DelegationTokens())); n > 0 && k.file.DelegationTokenSecretKey() == "" {
		k.block("ZooKeeper has %s. Set delegation.token.secret.key in %s to the brokers' value", tool.Many(n, "delegation token"), k.path)
	} else if n > 0 && k.version != 0 && !k.version.Facts().DelegationTokenSupported {
		k.block("KRaft has no delegation tokens at %v. Raise the brokers' inter.broker.protocol.version", k.version)
	}
	if n := len(contents.Deleting); n > 0 {
		k.note("The copy leaves out %s whose deletion is pending, such as %s. Let that finish first", tool.Many(n, "topic"), contents.Deleting[0])
	}
	moving := contents.Reassigning
	for t := range image.Topics() {
		for _, p := range t.Partitions() {
			moving = moving || len(p.Adding)+len(p.Removing) > 0
		}
	}
	k.checkTopicConfigs(image)
	if moving {
		k.note("Partitions are being reassigned. Moves that have begun go on after the copy, but it is safer to let them finish first")
	}
}

// checkTopicConfigs names the configs of topics that Kafka 4 no longer accepts.
func (k *checker) checkTopicConfigs(image *metadata.Image) {
	topics := map[string][]string{}
	for t := range image.Topics() {
		if c := image.Config(metadata.Resource{Type: metadata.ResourceTopic, Name: t.Name}); c != nil {
			for _, e := range c.Entries {
				if config.ValidateTopic(nil, map[string]string{e.Name: e.Value}, config.Layers{}, k.file.RemoteLogStorageSystemEnable()) != nil {
					topics[e.Name] = append(topics[e.Name], t.Name)
				}
			}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(topics)) {
		k.note("Highwater doesn't accept %s as it is set for %s, such as %s. The copy keeps it, and it blocks no other change. "+
			"But it can't be set again, also not for a new topic. highwater docs reference/kafka-settings says what Highwater's brokers do with it", key, tool.Many(len(topics[key]), "topic"), topics[key][0])
	}
}

// checkDirectory returns an error if the controller's directory is formatted, but not for this
// migration.
func (k *checker) checkDirectory(control zktree.Control) error {
	dir := k.file.MetadataLogDir
	if err := k.checkLocalCluster(control); err != nil {
		return err
	}
	image, err := k.localImage()
	switch {
	case err != nil:
		return err
	case image == nil || image.Provenance().Offset < 0 || image.MetadataVersion() == 0:
		if image, err = bootstrapImage(dir); err != nil {
			return err
		}
	case image.ZkMigration() != metadata.PreMigration && len(rollback.AbsentBrokers(image, control)) > 0:
		return fmt.Errorf("the metadata log in %s has %s in KRaft mode, without a session in ZooKeeper. It may be the only copy of the cluster's present metadata, "+
			"so keep it. If the cluster has gone back to ZooKeeper, start these brokers, and check again", dir, named(rollback.AbsentBrokers(image, control)))
	case image.ZkMigration() == metadata.NoMigration:
		return fmt.Errorf("the metadata log in %s was begun without %s; empty the directories of all controllers", dir, migrationKey)
	case image.ZkMigration() != metadata.PreMigration:
		return fmt.Errorf("the metadata log in %s is from an earlier migration; stop all controllers, and empty their directories", dir)
	}
	v := image.MetadataVersion()
	k.formatted = v != 0
	if k.formatted && k.version != 0 && v != k.version {
		return fmt.Errorf("%s is formatted with metadata.version %v, but the brokers' inter.broker.protocol.version is %v; empty it, and format it with --release-version %v",
			dir, v, k.version, k.version)
	}
	return nil
}

// bootstrapImage returns what kafka-storage has written to a directory. It may be empty.
func bootstrapImage(dir string) (*metadata.Image, error) {
	records, _, _, err := raftloop.ReadBootstrap(osfs.New(""), dir)
	d := metadata.NewDelta(metadata.Empty())
	for i := 0; err == nil && i < len(records); i++ {
		err = d.ReplayBytes(metadata.Provenance{}, records[i])
	}
	return d.Image(), err
}

// plan fills in the next steps.
func (k *checker) plan() {
	if k.version != 0 {
		k.ReleaseVersion = k.version.String()
	}
	version := cmp.Or(k.ReleaseVersion, "INTER_BROKER_PROTOCOL_VERSION")
	if !k.formatted {
		// With "=", an id that begins with a dash is no option.
		format := fmt.Sprintf("kafka-storage.sh format --cluster-id=%s --release-version %s -c %s", k.ClusterID, version, k.path)
		k.Commands = append(k.Commands, format)
	}
	k.Commands = append(k.Commands, "kafka-server-start.sh "+k.path)

	listener := k.file.ControllerListenerNames[0]
	protocol := k.file.Protocols[listener]
	quorum, _ := k.file.Static(k.quorumKey())
	protocols := cmp.Or(k.protocols, "…")
	if !strings.Contains(","+strings.ToUpper(strings.ReplaceAll(protocols, " ", "")), ","+listener+":") {
		protocols += "," + listener + ":" + protocol
	}
	k.BrokerLines = []string{migrationKey + "=true", "inter.broker.protocol.version=" + version, k.quorumKey() + "=" + quorum,
		"controller.listener.names=" + listener, "listener.security.protocol.map=" + protocols}
	if config.UsesSASL(protocol) {
		k.BrokerLines = append(k.BrokerLines, "sasl.mechanism.controller.protocol="+k.file.SASLMechanismControllerProtocol())
	}
	if protocol != "PLAINTEXT" {
		k.BrokerLines = append(k.BrokerLines, fmt.Sprintf("# and the logins and stores for %s, as listener.name.%s.*", protocol, strings.ToLower(listener)))
	}
}
