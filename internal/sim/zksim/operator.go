package zksim

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/zookeeper/migration"
	"github.com/highwater/highwater/internal/zookeeper/rollback"
	"github.com/highwater/highwater/internal/zookeeper/zktree"
)

// patience is how long the operator waits for one thing after the last interruption.
const patience = 40 * time.Second

// operator follows the controller's Status through the migration, or back.
type operator struct {
	process
	// phase takes one step. It returns what it waits for, or "" if it has done something.
	phase    func() string
	progress time.Time
	careful  bool // takes a step only while all partitions are healthy
	back     bool
	final    bool // there is no way back
	done     bool
	lastRead zktree.Control // of highwater migrate rollback
}

func (o *operator) begin(c *Cluster) {
	o.c, o.phase, o.progress, o.careful = c, o.format, c.w.Now, c.chance(0.7)
	o.every(600*time.Millisecond, func() {
		if o.done {
			return
		}
		if waits := o.phase(); waits == "" {
			o.progress = c.w.Now
		} else if c.w.Now.Sub(o.progress) > patience && c.w.Now.Sub(c.faults.last) > patience {
			c.check.fail("Z2", "the operator still waits for %s", waits)
		}
	})
}

func (o *operator) enter(name string, phase func() string) string {
	o.c.count("operator: " + name)
	o.phase = phase
	return ""
}

func (o *operator) format() string {
	if waits := o.c.check.unhealthy(); waits != "" {
		return waits
	}
	o.c.quorum, o.back = newQuorum(o.c), false
	return o.enter("begins", o.migrate)
}

// roll restarts one broker in another mode. It returns false once none is in the mode from.
func (o *operator) roll(from, to mode) (waits string, more bool) {
	c := o.c
	for _, b := range c.brokers {
		if b.ended || b.stopping || b.mode != b.setting {
			return fmt.Sprintf("the start of broker %d", b.id), true
		}
	}
	left := slices.DeleteFunc(slices.Clone(c.brokers), func(b *broker) bool { return b.mode != from })
	if len(left) == 0 {
		return "", false
	}
	waits = o.calm()
	if waits == "" {
		pick(c.rand, left...).restart(to)
		_, brokerRules := c.check.ruler.(*zkController)
		c.check.twoRules = c.check.twoRules || (to == kraftMode && c.check.byHand && brokerRules)
	}
	return waits, true
}

// calm returns what a careful operator waits for before each step. After two controllers have
// ruled, a restart may be the only cure.
func (o *operator) calm() string {
	if !o.careful || o.c.check.byHand {
		return ""
	}
	return o.c.check.unhealthy()
}

func (o *operator) migrate() string {
	c := o.c
	status := c.quorum.status()
	if status.Step == migration.RolledBack {
		c.check.stoodDown(status)
		o.goBack()
		return ""
	}
	if waits, more := o.roll(plainMode, migratingMode); more {
		return waits
	}
	if status.Step != migration.DualWrite {
		return fmt.Sprintf("dual write: %+v", status)
	}
	if waits, more := o.roll(migratingMode, kraftMode); more {
		return waits
	}
	c.admin.paused = true
	if len(status.ZkBrokers) > 0 || !c.admin.idle() {
		return fmt.Sprintf("the last broker: %+v", status)
	}
	if waits := o.verify(); waits != "" {
		if c.check.wroteLate() && c.w.Now.Sub(o.progress) > patience/4 && c.chance(0.1) {
			c.count("gap: a controller was restarted, so that its successor undoes a late write")
			c.quorum.kill(c.quorum.leader.voter, time.Second)
		}
		return waits
	}
	c.admin.paused, o.final = false, true
	return o.enter("takes the last step", o.finalize)
}

// verify is what the tool of that name does.
func (o *operator) verify() string {
	z, q := o.c.zk, o.c.quorum
	if !z.up() {
		return "ZooKeeper"
	}
	if lines := rollback.Differences(q.image, zktree.Parse(z.store.Read(zktree.Patterns...), q.passwords), q.passwords); len(lines) > 0 {
		return "equal metadata: " + lines[0]
	}
	o.c.check.equal(q.image, "after verify", nil)
	return ""
}

func (o *operator) finalize() string {
	q := o.c.quorum
	if len(q.running()) < len(q.voters) {
		return "the controllers"
	}
	for _, v := range q.voters {
		if v.migrates {
			v.migrates = false
			q.kill(v, o.c.upTo(time.Second))
			return ""
		}
	}
	if status := q.status(); status.Step != migration.Done {
		return fmt.Sprintf("the end: %+v", status)
	}
	return o.enter("ends with KRaft", o.finish)
}

func (o *operator) goBack() bool {
	if o.back || o.final || o.c.quorum == nil {
		return false
	}
	o.back, o.c.admin.paused = true, false
	o.enter("turns back", o.leaveKRaftMode)
	return true
}

func (o *operator) leaveKRaftMode() string {
	if waits, more := o.roll(kraftMode, migratingMode); more {
		return waits
	}
	q := o.c.quorum
	if q.status().Step == migration.DualWrite && o.calm() != "" {
		return o.calm()
	}
	if q.image.ZkMigration() == metadata.Migrating && o.c.chance(0.75) {
		return o.enter("asks for the way back", o.rollBack)
	}
	q.stop()
	return o.enter("stops the controllers", o.rollBack)
}

func (o *operator) control() zktree.Control {
	control, err := zktree.ParseControl(o.c.zk.store.Read(zktree.ControlPatterns...))
	o.c.check.must(err)
	return control
}

func (o *operator) leaveMigrationMode() string {
	c := o.c
	if waits, more := o.roll(migratingMode, plainMode); more {
		return waits
	}
	c.quorum.stop()
	c.check.discardLog()
	c.quorum.ended, c.quorum = true, nil
	if c.Stats["operator: begins"] < 2 && c.chance(0.5) {
		return o.enter("migrates again", o.format)
	}
	return o.enter("ends with ZooKeeper", o.finish)
}

func (o *operator) finish() string {
	c := o.c
	c.faults.over, c.admin.paused = true, true
	if !c.admin.idle() {
		return "the last change"
	}
	waits := cmp.Or(c.check.unhealthy(), c.check.undeleted())
	if waits == "" {
		c.check.finish()
		o.done = true
	}
	return waits
}

// topics returns the metadata of the side that is in charge.
func (c *Cluster) topics() []*topic {
	if c.logRules() {
		return topicsOf(c.quorum.image)
	}
	return c.zk.topics
}

func (c *Cluster) logRules() bool {
	q := c.quorum
	return c.operator.final || (q != nil && q.image.ZkMigration() == metadata.Migrating && c.zk.claimed())
}
