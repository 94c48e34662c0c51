package zksim

// This file carries out the steps of package rollback, as highwater migrate rollback does.

import (
	"errors"
	"fmt"
	"slices"

	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/zookeeper/rollback"
	"github.com/highwater/highwater/internal/zookeeper/zktree"
	"github.com/highwater/highwater/internal/zookeeper/znode"
)

// rollBack runs the command, and follows its advice. It names stopped controllers as such.
func (o *operator) rollBack() string {
	z, q := o.c.zk, o.c.quorum
	if !z.up() {
		return "ZooKeeper"
	}
	f := o.facts()
	step, err := f.Decide(o)
	refusal, refused := errors.AsType[*rollback.Outcome](err)
	switch {
	case refused && refusal.Controllers == rollback.Start && q.stopped:
		q.stopped = false
		return o.enter("starts the controllers again", o.rollBack)
	case refused && refusal.Controllers == rollback.Stop && !q.stopped:
		q.stop()
		return o.enter("stops the controllers", o.rollBack)
	case err != nil:
		return fmt.Sprintf("the way back: %v %+v", err, q.status())
	case step.Request:
		o.lastRead, o.phase = f.Control, o.requestRollback
		return o.requestRollback()
	case step.Release != nil:
		return o.release(step.Release)
	}
	return o.enter("has the cluster back", o.awaitBrokers)
}

func (o *operator) facts() *rollback.Facts {
	q := o.c.quorum
	f := &rollback.Facts{Options: rollback.Options{Stopped: q.stopped, Unattended: true}, Control: o.control(), Image: q.image}
	for _, v := range q.voters {
		c := rollback.Controller{Presence: rollback.Refuses, Line: fmt.Sprint("controller ", v.id)}
		if slices.Contains(q.running(), v) {
			c.Presence = rollback.Responds
		}
		f.Controllers = append(f.Controllers, c)
	}
	if q.leader != nil {
		f.Active, f.ClusterID = new(q.status()), clusterID
	}
	return f
}

// Later implements rollback.Probe. The simulated operator is never wrong about stopped controllers.
func (o *operator) Later() (zktree.Control, error) { return o.control(), nil }

// CheckLocalCluster implements rollback.Probe. There is only one cluster.
func (o *operator) CheckLocalCluster(zktree.Control) error { return nil }

// Contents implements rollback.Probe.
func (o *operator) Contents(patterns []string) (*zktree.Contents, *zktree.Passwords, error) {
	passwords := o.c.quorum.passwords
	return zktree.Parse(o.c.zk.store.Read(patterns...), passwords), passwords, nil
}

// requestWaits is the name in Stats of a rare situation, for which a seed is pinned.
const requestWaits = "the request for the way back waits until a controller has checked the claim"

func (o *operator) requestRollback() string {
	z := o.c.zk
	if !z.up() {
		return "ZooKeeper"
	}
	before, control := o.lastRead, o.control()
	o.lastRead = control
	if rollback.Released(control) {
		return o.enter("has the cluster back", o.awaitBrokers)
	}
	if ops := rollback.Request(before, control); ops != nil {
		o.c.check.must(z.commit(nil, ops...))
	} else if !control.Migration.Rollback && before.Epoch == control.Epoch {
		o.c.count(requestWaits)
	}
	return fmt.Sprintf("the way back: %+v", o.c.quorum.status())
}

// release ends the claim of stopped controllers. ZooKeeper must have all that their log has.
func (o *operator) release(ops []znode.Op) string {
	z, image := o.c.zk, o.c.quorum.image
	if z.claimed() && image.ZkMigration() == metadata.Migrating {
		o.c.check.equal(image, "when the claim of stopped controllers is deleted", nil)
	}
	if z.claimed() && o.c.chance(0.5) { // as Kafka's guide says
		o.c.check.must(z.commit(nil, z.remove(controllerPath)...))
		return o.enter("leaves /migration", o.awaitKafkasWay)
	}
	o.c.check.must(z.commit(nil, ops...))
	return o.enter("has the cluster back", o.awaitBrokers)
}

func (o *operator) awaitBrokers() string {
	if !o.c.zk.up() {
		return "ZooKeeper"
	}
	control := o.control()
	outcome, waits := new(rollback.Options).Finish(control, func() (states []rollback.BrokerState) {
		for _, listed := range control.Brokers {
			b := o.c.broker(int32(listed.ID))
			s := rollback.BrokerState{Migrates: b.mode == migratingMode}
			if b.ended || b.followsKRaft || b.follows != int32(control.Controller.ID) {
				s.Err = errors.New("it doesn't follow the controller")
			}
			states = append(states, s)
		}
		return states
	})
	switch {
	case waits:
		return fmt.Sprint(outcome.Details)
	case !outcome.RolledBack:
		return o.enter("finds a new claim", o.rollBack)
	}
	for _, listed := range control.Brokers {
		if b := o.c.broker(int32(listed.ID)); b.followsKRaft {
			o.c.check.fail("Z2", "broker %d is to restart while it follows KRaft, and would hang", b.id)
		}
	}
	o.enter("restarts the brokers", o.leaveMigrationMode)
	return o.leaveMigrationMode()
}

// awaitKafkasWay is the wait of an operator who does without the command.
func (o *operator) awaitKafkasWay() string {
	for _, b := range o.c.brokers {
		if b.followsKRaft && !b.ended {
			return fmt.Sprintf("broker %d to follow ZooKeeper's controller", b.id)
		}
	}
	o.enter("restarts the brokers", o.leaveMigrationMode)
	return o.leaveMigrationMode()
}
