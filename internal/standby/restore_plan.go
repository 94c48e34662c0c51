package standby

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/metadata/undelete"
)

// Apart from excluded topics, a restore only adds or overwrites metadata. Besides:
//   - The cluster's id must differ from the original's. Otherwise a node of the original could join
//     with its old logs.
//   - The ACLs precede the records, because a client whose id begins with highwater-local can read
//     a closed cluster. Each broker reports its authorizer's settings and its own logins at the
//     beginning and at the end.
//   - A topic gets at most one replica on each broker.
//   - If a point lacks __consumer_offsets, the tool builds that topic from the point's list of
//     offsets, with 50 partitions.
//   - Tiered topics become local topics, without remote.* configs. The original's remote log
//     metadata is not restored.
//   - Each log that starts within a batch makes its brokers rewrite their checkpoint files. With
//     thousands of such logs, that adds minutes.

// defaultCompactionLag is among a point's defaults, but a standby doesn't compare it.
const defaultCompactionLag = "log.cleaner.min.compaction.lag.ms"

// SurveyOf returns a broker's survey, without its logins. static is its file.
func SurveyOf(id kafka.BrokerID, img *metadata.Image, static map[string]string) Survey {
	s := Survey{Broker: id, Defaults: defaultsOf(img, static), SuperUsers: describe.Settings(static).SuperUsers()}
	s.Defaults[defaultCompactionLag] = defaultOf(img, static, defaultCompactionLag)
	return s
}

// CheckEmpty returns an error if a cluster has topics.
func CheckEmpty(img *metadata.Image) error {
	var names []string
	for t := range img.Topics() {
		if !describe.Local(t.Name) {
			names = append(names, t.Name)
		}
	}
	if names != nil {
		return fmt.Errorf("this cluster has topics: %s", few(names))
	}
	return nil
}

// plan sets the catalog and the Plan.
func (r *restorer) plan() {
	switch s := r.State; {
	case s.Role == pair.None:
		r.checkTarget()
	case s.Role != pair.Restoring:
		add(&r.Obstacles, "This cluster is part of a pair, as %s. Restore into a new cluster.", s.Role)
	case s.Restore.PointID != r.order.Point.PointID:
		add(&r.Obstacles, "%s To continue, repeat the command with that store, with --point %s, and without --at. %s", DescribeRestore(s.Restore), s.Restore.PointID, StartOverAdvice)
	}
	r.checkCatalog()
	r.adaptCatalog()
	r.checkLogins()
	r.checkAccess()
	r.noteReplicas()
	r.noteClusterConfigs()
	r.noteDifferences()
}

func (r *restorer) checkTarget() {
	img, c := r.Image, &r.order.Catalog
	if err := CheckEmpty(img); err != nil {
		add(&r.Obstacles, "A restore needs an empty cluster, but %v. Format a new cluster, and keep clients away from it. To restore one topic here, use --topic.", err)
		return // the advice below would harm a cluster that is in use
	}
	if r.ClusterID == r.order.Point.SourceClusterID {
		add(&r.Obstacles, "This cluster has the original's cluster id %s, so the original's nodes and backups couldn't tell the two apart. Format a new cluster with another id.", r.ClusterID)
	}
	if slices.ContainsFunc(c.Topics, func(t describe.Topic) bool { return undelete.Has(img, t.ID) }) {
		add(&r.Obstacles, "This cluster keeps deleted topics of the point for highwater undelete. Restore into a new cluster.")
	}
	if err := CheckNodes(img); err != nil {
		add(&r.Obstacles, "In this cluster, %v. Run this release on all nodes.", err)
	}
	for b := range img.Brokers() {
		if b.Fenced {
			add(&r.Obstacles, "Broker %d is not running. Start it, or unregister it with kafka-cluster.sh.", b.ID)
		}
	}
	if brokers := len(slices.Collect(img.Brokers())); r.order.ReplicationFactor > brokers {
		add(&r.Obstacles, "--replication-factor is %d, but the number of brokers is %d.", r.order.ReplicationFactor, brokers)
	}
	for _, name := range clientFeatures {
		if level := c.Features[name]; level > img.FeatureLevel(name) {
			add(&r.Obstacles, "The point has a higher %s. Run kafka-features.sh upgrade --feature %s=%d here.", name, name, level)
		}
	}
	if len(r.ownUsers()) > maxOwn {
		add(&r.Obstacles, "This cluster has more than %d of the point's SCRAM users. Keep only those that its nodes and operators need.", maxOwn)
	}
}

// checkCatalog refuses topics that no cluster can have had.
func (r *restorer) checkCatalog() {
	if id := r.order.Point.PointID; id == "" {
		add(&r.Obstacles, "The point has no ID.")
	}
	ids, names := map[kafka.TopicID]bool{}, map[string]bool{}
	for _, t := range r.order.Catalog.Topics {
		repeated := ids[t.ID] || names[t.Name]
		badEpoch := slices.ContainsFunc(t.Leaders, func(l describe.Leader) bool { return l.Epoch > math.MaxInt32-3*promotionStep })
		if repeated || badEpoch || t.ID.IsZero() || len(t.Leaders) == 0 || describe.Local(t.Name) {
			add(&r.Obstacles, "The point's description of topic %q is not valid.", t.Name)
		}
		ids[t.ID], names[t.Name] = true, true
	}
}

// adaptCatalog adds the configs without which this cluster would treat the records differently.
func (r *restorer) adaptCatalog() {
	r.catalog = new(r.order.Catalog)
	r.catalog.Configs = slices.Clone(r.catalog.Configs)
	for _, t := range r.catalog.Topics {
		if t.Name == kafka.ConsumerOffsetsTopic || t.Name == kafka.TransactionStateTopic {
			r.catalog.AddConfig(topicResource(t.Name), "cleanup.policy", "compact")
		}
	}
	r.keepUnknownTopics()
	var added []string
	source := defaults(r.catalog.Defaults).forLogs()
	for _, key := range slices.Sorted(maps.Keys(source)) {
		differs := slices.ContainsFunc(r.Surveys, func(s Survey) bool { return defaults(s.Defaults).forLogs()[key] != source[key] })
		if differs && r.catalog.AddConfig(describe.ClusterDefaults, key, source[key]) {
			added = append(added, key+"="+source[key])
		}
	}
	if added != nil {
		add(&r.Notes, "This cluster's defaults for topics differ from the original's. It gets these cluster-wide configs, which override its files: %s.", strings.Join(added, ", "))
	}
	if source[policyKey] == "" {
		add(&r.Notes, "The point lacks the original's defaults, so this cluster's apply. Check cleanup.policy and retention.ms of each topic before you confirm the retention.")
	}
}

// keepUnknownTopics lets no record expire in a topic whose configs the point lacks. With the
// defaults, a compacted topic would lose its old keys.
func (r *restorer) keepUnknownTopics() {
	known := map[metadata.Resource]bool{}
	for _, of := range r.catalog.Configs {
		known[of.Resource] = true
	}
	keepAll := []metadata.ConfigEntry{{Name: "cleanup.policy", Value: "delete"}, {Name: "retention.bytes", Value: "-1"}, {Name: "retention.ms", Value: "-1"}}
	var names []string
	for _, t := range r.catalog.Topics {
		if of := topicResource(t.Name); !known[of] {
			r.catalog.Configs = append(r.catalog.Configs, metadata.Config{Resource: of, Entries: keepAll})
			names = append(names, t.Name)
		}
	}
	if names != nil {
		add(&r.Notes, "The point lacks the configs of these topics, so they get cleanup.policy=delete and an unlimited retention. Set their configs after the restore: %s.", few(names))
	}
}

// forLogs returns the known defaults that topics inherit, as cluster-wide configs.
func (d defaults) forLogs() map[string]string {
	out := map[string]string{}
	for _, key := range []string{policyKey, defaultTombstones, defaultCompactionLag, "log.message.timestamp.type", "log.retention.bytes", "message.max.bytes"} {
		if d[key] != "" {
			out[key] = d[key]
		}
	}
	if ms := math.Round(d.retention() * 1000); ms >= math.MaxInt64 {
		out["log.retention.ms"] = "-1"
	} else if ms > 0 {
		out["log.retention.ms"] = strconv.FormatInt(int64(ms), 10)
	}
	return out
}

// noteReplicas names the topics that won't have the number of replicas that the operator expects.
func (r *restorer) noteReplicas() {
	brokers := len(slices.Collect(r.Image.Brokers()))
	usual, _ := strconv.Atoi(defaultOf(r.Image, r.StaticConfig, "default.replication.factor")) // checked at the start
	usual = min(usual, brokers)
	var unchanged, fewer, more []string
	for _, t := range r.catalog.Topics {
		switch own := r.Image.TopicByID(t.ID); {
		case own != nil:
			if r.order.ReplicationFactor != 0 && !hasFactor(own, r.order.ReplicationFactor) {
				unchanged = append(unchanged, t.Name)
			}
		case r.order.ReplicationFactor != 0:
		case t.Factor > brokers:
			fewer = append(fewer, t.Name)
		case t.Factor < usual:
			more = append(more, t.Name)
		}
	}
	if unchanged != nil {
		add(&r.Notes, "--replication-factor %d doesn't apply to these topics, because they exist already. Reassign their partitions after the restore: %s.", r.order.ReplicationFactor, few(unchanged))
	}
	if more != nil {
		add(&r.Notes, "With this cluster's default.replication.factor, these topics get %d replicas, which is more than they had: %s.", usual, few(more))
	}
	if fewer != nil {
		add(&r.Notes, "These topics get fewer replicas than they had, one on each broker: %s.", few(fewer))
	}
}

func hasFactor(t *metadata.Topic, factor int) bool {
	for _, p := range t.Partitions() {
		if len(p.Replicas) != factor {
			return false
		}
	}
	return true
}

// noteClusterConfigs names the original's cluster-wide configs that aren't Copied.
func (r *restorer) noteClusterConfigs() {
	var restored, dropped []string
	for _, e := range r.catalog.ClusterConfigs() {
		assignment := e.Name + "=" + e.Value
		if e.Value == "" || strings.Contains(e.Value, ",") { // the syntax of --add-config
			assignment = e.Name + "=[" + e.Value + "]"
		}
		switch {
		case Copied(describe.ClusterDefaults, e.Name), e.Name == holdKey:
		case restoresSafeguard(r.Image, e.Name):
			restored = append(restored, assignment)
		case defaultOf(r.Image, r.StaticConfig, e.Name) != strings.TrimSpace(e.Value):
			dropped = append(dropped, assignment)
		}
	}
	if restored != nil {
		add(&r.Notes, "This cluster gets the original's %s.", strings.Join(restored, " and "))
	}
	if dropped != nil {
		add(&r.Notes, "These cluster-wide configs of the original are not restored: %s. After the restore, set those that suit this cluster "+
			"with highwater configs --alter --entity-type brokers --entity-default --add-config KEY=VALUE.", strings.Join(dropped, ", "))
	}
}

// noteDifferences names what else the restored cluster won't have like the original.
func (r *restorer) noteDifferences() {
	c := r.catalog
	if names := c.TieredTopics(); names != nil {
		add(&r.Notes, "These tiered topics become local ones, with all their records on the brokers' disks: %s.", few(names))
	}
	if names := r.ownUsers(); names != nil {
		add(&r.Notes, "These SCRAM users keep the passwords that they have in this cluster: %s.", few(names))
	}
	own := defaultsOf(r.Image, r.StaticConfig)
	for _, key := range []string{"min.insync.replicas", "offsets.retention.minutes"} {
		if value := c.Defaults[key]; value != "" && value != own[key] {
			add(&r.Notes, "%s was %s in the original, but is %s here.", key, value, own[key])
		}
	}
	r.Notes = append(r.Notes, differentSettings(r.View, c)...)
}
