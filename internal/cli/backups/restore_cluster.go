package backups

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/backup/restore"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/standby"
)

// clusterRestore is the restore of a whole point into an empty cluster.
type clusterRestore struct {
	*restoring
	target   *restore.Target
	contents *archive.Contents
	excluded map[string]bool // by the topic's name
}

func restoreCluster(r *restoring) (err error) {
	c := &clusterRestore{restoring: r}
	c.target, err = restore.Connect(r.ctx, restore.Options{Network: r.newNetwork(""), Runtime: r.runtime, Bootstrap: r.bootstrap, Waiting: c.printWaiting})
	if err != nil {
		return err
	}
	earlier := c.target.State.Restore
	meansEarlier := earlier.PointID == r.point.ID || (!r.chosen && earlier.SourceClusterID == r.point.Cluster)
	if meansEarlier && earlier.FinishedAt != 0 && !c.target.Empty {
		if earlier.PointID != r.point.ID {
			return c.refuse(standby.DescribeRestore(earlier)+" That restore has finished.",
				"The store's newest point is another one, and was not restored. It needs a new, empty cluster.")
		}
		r.Env.Printf("%s That restore is done, so nothing was changed.\n", standby.DescribeRestore(earlier))
		c.printNextSteps()
		return nil
	}
	if meansEarlier && c.hasBegun() && earlier.PointID != r.point.ID {
		err = c.loadBegunPoint()
	}
	if err == nil {
		err = c.run()
	}
	if archive.IsLoss(err) {
		r.resume = c.adviceAfterLoss(archive.LostTopics(err))
	}
	return err
}

// adviceAfterLoss lists the ways out if some topics need a missing or damaged object.
func (c *clusterRestore) adviceAfterLoss(topics []string) string {
	state, another := "Nothing was changed.", "To restore another point, first check it with highwater backup verify --point ID."
	if c.hasBegun() {
		state, another = "The cluster serves no clients.", standby.StartOverAdvice
	}
	if c.point == nil { // the begun point itself can't be read
		return state + " " + another
	}
	lines := []string{state, "If the store can get its objects back, repeat the command then, " + c.samePoint() + "."}
	if topics != nil {
		lines = append(lines, skipLostAdvice)
	}
	if slices.ContainsFunc(topics, kafka.IsInternalTopic) {
		lines = append(lines, "--exclude-topics doesn't help, because an internal topic is affected. --topic can still restore each intact topic into a running cluster.")
	} else if topics != nil {
		lines = append(lines, "To restore this point without the affected topics, also add --exclude-topics "+strings.Join(topics, ","))
	}
	return strings.Join(append(lines, another), "\n")
}

// excludedTopics refuses an entry without effect, because a finished restore can't be corrected.
func excludedTopics(list patterns, topics []describe.Topic) (map[string]bool, error) {
	excluded := map[string]bool{}
	for _, t := range topics {
		if !kafka.IsInternalTopic(t.Name) && list.match(t.Name) {
			excluded[t.Name] = true
		}
	}
	for _, p := range list {
		if !p.matched.Load() {
			return nil, fmt.Errorf("%s in --exclude-topics matches none of the point's topics; internal topics can't be excluded", p.text)
		}
	}
	return excluded, nil
}

func (c *clusterRestore) hasBegun() bool { return c.target.State.Role == pair.Restoring }

// loadBegunPoint replaces the newest point with the one that the cluster has a part of.
func (c *clusterRestore) loadBegunPoint() error {
	id := c.target.State.Restore.PointID
	points, err := c.store.Points(c.ctx)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(points, func(p archive.Listed) bool { return p.ID == id }) {
		return c.refuse(fmt.Sprintf("%s This store doesn't have that point, so it has expired or is in another store.", standby.DescribeRestore(c.target.State.Restore)), standby.StartOverAdvice)
	}
	if c.point, err = c.store.Point(c.ctx, id); err != nil {
		return err
	}
	c.Env.Println("The restore of an earlier point has begun, so this command continues that one instead:")
	c.printPoint(&c.point.Summary)
	return nil
}

func (c *clusterRestore) refuse(obstacles ...string) error {
	c.section("It is not possible to restore into cluster "+c.target.Cluster+":", obstacles)
	return tool.Exit(1)
}

func (c *clusterRestore) run() (err error) {
	if c.excluded, err = excludedTopics(c.exclude, c.point.Catalog.Topics); err != nil {
		return err
	}
	job, err := restore.New(c.target, c.point, restore.Choices{
		AllowWiderAccess: c.allowWiderAccess, ReplicationFactor: int(c.replicationFactor), BytesPerSecond: c.bytesPerSecond, Excluded: c.excluded,
		Parallelism: c.parallelism,
	})
	if err != nil {
		return err
	}
	plan, err := job.Plan(c.ctx)
	if err != nil {
		return err
	}
	if plan.Obstacles != nil {
		return c.refuse(plan.Obstacles...)
	}
	if c.contents, err = c.findContents(func(l *backup.Log) bool { return !c.excluded[l.Topic] }); err != nil {
		return err
	}
	c.printPlan(plan)
	c.printHoles("These records are lost, and are left out. The restore may find more:", c.contents.Holes())
	if plan.Risks != nil && !c.allowWiderAccess {
		c.Env.Println("Refused. Remove the cause, or accept it with --allow-wider-access.")
		return tool.Exit(1)
	}
	if err := c.confirm(); err != nil {
		return err
	}
	c.resume = "To continue, repeat the command " + c.samePoint() + ". Once a restore has begun, the cluster serves no clients until it has finished."
	var sent int64
	job.Sent = func(bytes int64) {
		sent += bytes
		c.progress("sent %s; the cluster has %d%% of the offsets", clusterview.SizeText(sent), job.Percent())
	}
	err = job.Run(c.ctx, c.contents.Read)
	c.printHoles("These records are lost, and were left out:", c.contents.Holes()) // a repetition may not meet them again
	if err != nil {
		return err
	}
	c.Env.Printf("The restore is done. Cluster %s serves clients.\n", c.target.Cluster)
	c.printNextSteps()
	return nil
}

func (c *clusterRestore) printPlan(plan *standby.Plan) {
	catalog, first := &c.point.Catalog, "Close the cluster to clients."
	if c.hasBegun() {
		first = "Continue the restore that has begun. The cluster keeps what it has."
	}
	replicas := "Give each new topic its old replication factor, or the controller's default.replication.factor if that is higher."
	if c.replicationFactor != 0 {
		replicas = fmt.Sprintf("Give each new topic the replication factor %d.", c.replicationFactor)
	}
	c.section(fmt.Sprintf("Plan for cluster %s, which has %s:", c.target.Cluster, tool.Many(len(c.target.Brokers), "broker")), []string{
		first,
		fmt.Sprintf("Create the topics with their configs, and %s, %s and %s.",
			tool.Many(len(catalog.ACLs), "ACL"), tool.Many(len(catalog.Quotas), "quota"), tool.Many(len(catalog.Users), "SCRAM credential")),
		replicas,
		fmt.Sprintf("Copy %s of records, at their original offsets. The disks need that much times the replication factor.", clusterview.SizeText(c.contents.Bytes)),
		"Open the cluster. Retention and compaction stay off until you confirm them.",
	})
	c.section("These topics are left out, and anything that the restore has copied of them is removed:", slices.Sorted(maps.Keys(c.excluded)))
	c.section("Notes:", plan.Notes)
	c.section("The point lacks these secrets. Set them again after the restore:", c.point.Secrets)
	c.section("Topics that ACLs had closed may be open after the restore:", plan.Risks)
}

func (c *clusterRestore) printWaiting(why error) {
	c.Env.Printf("  waiting: %s\n", tool.Printable(why.Error()))
	c.Env.Flush()
}

func (c *clusterRestore) printNextSteps() {
	if !c.target.Holds {
		return
	}
	connect := "--bootstrap-server " + strings.Join(c.bootstrap, ",")
	if c.Has(c.brokers.config) {
		connect += " --command-config " + tool.ShellWord(c.text(c.brokers.config))
	}
	c.Env.Println("Retention and compaction are off, so that old records don't expire at once. Check the topics' retention, and confirm it before the disks fill up:")
	c.Env.Printf("  highwater configs %s --alter --entity-type brokers --entity-default --delete-config highwater.recovery.hold.deletions\n", connect)
}
