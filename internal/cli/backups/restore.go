package backups

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
)

const aboutRestore = `Restores a point into an empty Highwater cluster, with the same offsets, groups and transactions.
With --topic it produces one topic's committed records to a new topic of a running cluster, with new offsets.

  highwater backup restore --store s3://backups/east --bootstrap-server new:9092
  highwater backup restore --store s3://backups/east --bootstrap-server new:9092 --at 2027-01-05T14:30Z
  highwater backup restore --store s3://backups/east --bootstrap-server east:9092 --topic orders --as orders-restored

It shows its plan, and asks. It can be repeated after an interruption; with --topic, add --resume and --point.
The exit status is 1 for a refusal, or if the cluster has already been restored to another point, and 2 for an error.
`

// restoring is a restore whose point is chosen and printed. From command it has ctx, runtime,
// store, resume, Env for output, and the methods progress, section and someOf. From brokers it has
// bootstrap, props and newNetwork.
type restoring struct {
	*command
	*brokers

	point *backup.Point
	// chosen is set if the operator has named the point with --at or --point.
	chosen bool
	// admin is not sent on by a standby.
	admin *client.Admin

	topic, as         string   // both are empty for a cluster; as is topic by default
	exclude           patterns // only for a cluster
	resumes           bool     // only for a topic
	spoolDir          string   // only for a topic
	skipLost          bool
	dropped           bool // only for a topic
	dryRun, yes       bool
	allowWiderAccess  bool
	replicationFactor int16 // 0 if the operator has named none
	bytesPerSecond    int64 // 0 means no limit
}

func restoreCommand(c *command) error {
	r := &restoring{command: c, brokers: newBrokers(c, "Brokers of the cluster to restore into.")}
	choice := newPointChoice(c)
	if err := r.readOptions(); err != nil {
		return err
	}
	if err := cmp.Or(choice.read(), r.brokers.read(nil)); err != nil {
		return err
	}
	r.chosen = choice.isGiven()
	if r.resumes && !c.Has(choice.id) {
		return errors.New("--resume needs --point with the ID that the interrupted restore has printed, because a later point may have other records")
	}
	var err error
	if r.point, err = choice.load(); err != nil {
		return err
	}
	c.printPoint(&r.point.Summary)
	if err := r.brokers.reach(); err != nil {
		return err
	}
	if r.admin, err = client.NewAdmin(c.ctx, io.Discard, client.Local(r.props)); err != nil {
		return err
	}
	defer r.admin.Close()
	r.admin.PlainTimeouts = true
	if r.topic != "" {
		return restoreTopic(r)
	}
	return restoreCluster(r)
}

func (r *restoring) readOptions() error {
	topic := r.Value("topic", "name", "Restore only this topic, into a running cluster.")
	as := r.Value("as", "name", "The name of the restored topic. It must be free. The default is the old name.")
	exclude := r.Value("exclude-topics", "name|regex,…", "Restore the cluster without these topics, for example if their objects are lost. Internal topics can't be left out.")
	dropped := r.Flag("dropped", "With --topic: restore the records that the point names in its lacks forked and deleted.")
	skipLost := r.Flag("skip-lost", "Leave out the records whose objects are missing or damaged, and name their offsets.")
	resume := r.Flag("resume", "With --topic and --point: go on in the topic that an interrupted restore of the same point has left.")
	spoolDir := r.Value("spool-dir", "directory", "With --topic: keep the records in an encrypted file there, so that a large topic is downloaded only once.")
	r.repeatable = append(r.repeatable, exclude)
	replicas := r.Value("replication-factor", "number", "The number of replicas of each restored partition.")
	wider := r.Flag("allow-wider-access", "Restore although principals could then read records that the source denied them. --yes doesn't imply this.")
	throttle := r.addThrottle()
	dryRun := r.addDryRun("Show the plan and change nothing.")
	yes := r.Flag("yes", "Don't ask for confirmation.")
	if err := r.parse(aboutRestore); err != nil {
		return err
	}
	r.topic, r.as = r.text(topic), cmp.Or(r.text(as), r.text(topic))
	r.dryRun, r.yes, r.allowWiderAccess = r.Has(dryRun), r.Has(yes), r.Has(wider)
	r.dropped, r.skipLost, r.resumes = r.Has(dropped), r.Has(skipLost), r.Has(resume)
	r.spoolDir = r.text(spoolDir)
	switch {
	case r.Has(spoolDir) && !r.Has(topic):
		return errors.New("--spool-dir needs --topic; the restore of a cluster reads each object once")
	case r.dropped && !r.Has(topic):
		return errors.New("--dropped needs --topic")
	case r.resumes && !r.Has(topic):
		return errors.New("--resume needs --topic; the restore of a cluster goes on without it")
	case r.Has(exclude) && r.Has(topic):
		return errors.New("use only one of --topic and --exclude-topics")
	case r.Has(as) && !r.Has(topic):
		return errors.New("--as needs --topic")
	case r.Has(as) && kafka.CheckTopicName(r.as) != "":
		return errors.New("--as: " + kafka.CheckTopicName(r.as))
	case kafka.IsInternalTopic(r.as) || r.as == kafka.ClusterMetadataTopic:
		return fmt.Errorf("%s is the name of an internal topic", r.as)
	}
	n, given, err := r.Int(replicas)
	if err != nil || (given && (n < 1 || n > math.MaxInt16)) {
		return errors.New("--replication-factor needs a positive number, such as 3")
	}
	r.replicationFactor = int16(n)
	if r.exclude, err = valueOf(r.command, exclude, parsePatterns); err != nil {
		return err
	}
	r.bytesPerSecond, err = valueOf(r.command, throttle, parseRate)
	return err
}

// samePoint says how a repeated command gets this point. A time such as "2h ago" would move on.
func (r *restoring) samePoint() string { return "with --point " + r.point.ID + " and without --at" }

// confirm is the last step before a restore changes the cluster. Its error ends the command, after
// --dry-run with status 0. From here on, a signal ends ctx instead of the process.
func (r *restoring) confirm() error {
	if r.dryRun {
		r.Env.Println("Nothing was changed (--dry-run).")
		return tool.Exit(0)
	}
	if !r.yes && !r.Env.Confirm() {
		r.Env.Println("Nothing was changed. In a script, use --yes.")
		return tool.Exit(1)
	}
	r.Env.Stoppable()
	r.Env.Flush()
	return nil
}
