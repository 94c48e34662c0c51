package migration

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/backoff"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/zookeeper/zkbroker"
	"github.com/highwater/highwater/internal/zookeeper/zktree"
	"github.com/highwater/highwater/internal/zookeeper/znode"
)

// Options configures a Driver.
type Options struct {
	NodeID    kafka.BrokerID
	ClusterID string
	Listener  string // inter.broker.listener.name
	Passwords *zktree.Passwords
	Voters    func() []kafka.BrokerID
}

// Job is work that a Driver needs done. Exactly one of its fields is set.
type Job struct {
	Read    []string                 // patterns to read from ZooKeeper
	Commit  []znode.Op               // a transaction in ZooKeeper
	Copy    *Copy                    // for the controller's Import
	Resume  bool                     // for the controller's Resume
	Renew   []kafka.TopicIDPartition // for the controller's Renew
	Halt    bool                     // for the controller's Halt
	Confirm bool                     // for the controller's Confirm

	then func(now time.Time, o Outcome)
}

// Copy is the metadata from ZooKeeper. It is valid only while all Brokers are active.
type Copy struct {
	Records []schema.Record
	Brokers []kafka.BrokerID
}

// Outcome is the result of a Job. The controller's jobs end when their records are committed.
type Outcome struct {
	Err    error
	Tree   znode.Tree   // of Read
	Offset kafka.Offset // of the controller's last record after one of its jobs
}

// Event is something to log or measure.
type Event struct {
	Kind  EventKind
	Took  time.Duration
	Count int    // of records or operations
	Path  string // of Removed
}

// EventKind is the type of an Event.
type EventKind int

// The events.
const (
	Claimed EventKind = iota
	Released
	Copied   // Took begins with the claim
	Synced   // ZooKeeper has been compared with the whole image
	Wrote    // ZooKeeper has the changes of an image
	Removed  // the comparison removes a topic or an ACL that the log no longer has
	Replaced // the claim replaces a /migration that says nothing
)

// retryBackoff has the pauses after failures.
var retryBackoff = backoff.Backoff{First: 50 * time.Millisecond, Max: 5 * time.Second}

const (
	// pollInterval is the pause between looks at ZooKeeper, and the longest one between writes.
	pollInterval = time.Second
	// maxHandOver limits the wait for the brokers' last answers on the way back. It is a guess.
	maxHandOver = 5 * time.Second
	// maxTransaction is far below ZooKeeper's limit for a request, which is 1 MiB.
	maxTransaction = 128 << 10
)

// Driver runs the migration for one epoch of the active controller. It has one Job at a time.
type Driver struct {
	// Brokers has the requests for the brokers in ZooKeeper mode. The caller sends them.
	Brokers *zkbroker.Sender

	opt      Options
	epoch    kafka.LeaderEpoch
	image    *metadata.Image // the newest committed one
	refusals map[kafka.BrokerID]string

	job     *Job // not yet taken by Next
	busy    bool
	started time.Time // of the current or last job
	due     time.Time // of the next look or write
	backoff time.Duration
	events  []Event

	step    Step
	waits   []Wait
	control zktree.Control // from the last look, with this Driver's own writes
	claimed time.Time
	mirror  *zktree.Mirror // nil unless the Driver holds the claim and knows the tree
	written kafka.Offset   // ZooKeeper has the metadata up to here; -1 if that is unknown
	// floor is the offset that the image must reach before the Driver goes on. It is that of the
	// controller's last job.
	floor    kafka.Offset
	halted   bool
	handOver time.Time // when the wait for the brokers' last answers ends
	outdated string    // the evidence, once there is any
}

// New returns the Driver of an epoch. It does nothing until it has an image from that epoch.
func New(o Options, epoch kafka.LeaderEpoch) *Driver {
	return &Driver{Brokers: zkbroker.NewSender(o.NodeID, o.Listener), opt: o, epoch: epoch, image: metadata.Empty(),
		refusals: map[kafka.BrokerID]string{}, written: -1}
}

// SetImage passes the newest committed image.
func (d *Driver) SetImage(image *metadata.Image) {
	if d.step == Waiting && !slices.Equal(slices.Collect(d.image.Brokers()), slices.Collect(image.Brokers())) {
		d.due = time.Time{}
	}
	d.image = image
	d.Brokers.SetNewest(image)
}

// ready reports whether the image has all that earlier controllers have committed.
func (d *Driver) ready() bool {
	at := d.image.Provenance()
	return at.Epoch == d.epoch && at.Offset >= d.floor && d.image.ZkMigration().Running()
}

// Next returns the job to do now, or nil. The caller passes its Outcome to Finished.
func (d *Driver) Next(now time.Time) *Job {
	if d.busy || !d.ready() {
		return nil
	}
	switch due, repeats := !now.Before(d.due), d.Brokers.Repeats(d.image); {
	case d.job != nil:
	case d.mirror != nil && repeats != nil:
		d.job = &Job{Renew: repeats, then: func(_ time.Time, o Outcome) { d.floor = o.Offset }}
	case d.mirror == nil && due:
		d.look()
	case d.mirror != nil && (due || d.image.Provenance().Offset != d.written):
		d.write(now)
	default:
		return nil
	}
	job := d.job
	d.job, d.busy, d.started = nil, true, now
	return job
}

// Deadline returns when Next must be called again. Zero means that only an event can change that.
func (d *Driver) Deadline() time.Time {
	if d.busy || !d.ready() {
		return time.Time{}
	}
	return d.due
}

// Finished handles the Outcome of a Job.
func (d *Driver) Finished(now time.Time, job *Job, o Outcome) {
	d.busy = false
	switch {
	case o.Err == nil:
		job.then(now, o)
	case job.Copy != nil && errors.Is(o.Err, kerr.BrokerNotAvailable):
		d.wait(now) // after any other error, the copy may still be committed
	default:
		d.mirror = nil
		d.backoff = retryBackoff.Next(d.backoff)
		d.due, d.waits = now.Add(d.backoff), []Wait{waitFor(ForZooKeeper, kafka.NoBroker, "%v", o.Err)}
		if d.step == DualWrite {
			d.step = Syncing
		}
	}
}

// TakeEvents returns the events since the last call.
func (d *Driver) TakeEvents() (events []Event) {
	events, d.events = d.events, nil
	return events
}

func (d *Driver) read(patterns []string, then func(time.Time, znode.Tree)) {
	d.job = &Job{Read: patterns, then: func(now time.Time, o Outcome) { then(now, o.Tree) }}
}

func (d *Driver) commit(ops []znode.Op, then func(time.Time)) {
	d.job = &Job{Commit: ops, then: func(now time.Time, _ Outcome) { then(now) }}
}

// pause ends a look. Reading takes at most a fifth of the time, however large the tree is.
func (d *Driver) pause(now time.Time, waits ...Wait) {
	d.waits, d.backoff, d.due = waits, 0, now.Add(max(pollInterval, 4*now.Sub(d.started)))
}

func (d *Driver) holdsClaim() bool {
	c := d.control.Controller
	return c.KRaft() && c.ID == d.opt.NodeID && c.KRaftEpoch == d.epoch
}

// look finds out who controls the cluster. It reads these nodes before the others, so that their
// versions prove that no controller has changed the others since.
func (d *Driver) look() {
	d.read(zktree.ControlPatterns, func(now time.Time, tree znode.Tree) {
		control, err := zktree.ParseControl(tree)
		d.control = control
		holder, copied := control.Controller, d.image.ZkMigration() == metadata.Migrating
		if !copied && !d.holdsClaim() {
			d.step = Waiting
		}
		switch {
		case err != nil:
			d.pause(now, waitFor(ForZooKeeper, kafka.NoBroker, "%v", err))
		case control.ClusterID != d.opt.ClusterID && copied: // the log may be the only valid copy
			d.pause(now, waitFor(ForZooKeeper, kafka.NoBroker, "ZooKeeper has the cluster %q, but the controllers have the metadata of %q. "+
				"Correct zookeeper.connect, and keep their directories.", control.ClusterID, d.opt.ClusterID))
		case control.ClusterID != d.opt.ClusterID:
			d.pause(now, waitFor(ForZooKeeper, kafka.NoBroker, "ZooKeeper has the cluster %q, but the controllers were formatted for %q. "+
				"Correct zookeeper.connect, or format them again with ZooKeeper's id.", control.ClusterID, d.opt.ClusterID))
		case holder.KRaft() && !d.holdsClaim() && (holder.KRaftEpoch >= d.epoch || (!copied && control.Migration.Copied())):
			d.Brokers.Stop()
			d.pause(now, waitFor(ForOtherQuorum, holder.ID, "Controller %d has claimed the cluster in epoch %d, for another quorum or after an election. "+
				"If its quorum is gone for good, see highwater migrate rollback --controllers-stopped.", holder.ID, holder.KRaftEpoch))
		case !copied && d.holdsClaim():
			d.prepare(zktree.Patterns, d.copy)
		case !copied:
			// The assignments are enough for the long wait. The rest is read when that is over.
			d.prepare(zktree.AssignmentPatterns, func(time.Time, *zktree.Contents, []kafka.BrokerID) {
				d.prepare(zktree.Patterns, d.claimForCopy)
			})
		case d.outdated != "" || (!holder.KRaft() && (!control.Migration.Exists || control.Migration.Rollback)):
			// The request for the way back sets /migration, which hides what a broker has changed
			// before it. So the cluster is not claimed again.
			d.standDown(now)
		default:
			d.written = max(d.written, control.Migration.Offset)
			d.read(zktree.Patterns, d.resume)
		}
	})
}

// prepare reads the tree, and goes on if nothing prevents the copy.
func (d *Driver) prepare(patterns []string, then func(time.Time, *zktree.Contents, []kafka.BrokerID)) {
	d.read(patterns, func(now time.Time, tree znode.Tree) {
		contents := zktree.Parse(tree, d.opt.Passwords)
		if waits, brokers := d.notReady(contents); len(waits) > 0 {
			d.wait(now, waits...)
		} else {
			then(now, contents, brokers)
		}
	})
}

// wait puts off the copy. The cluster needs a controller meanwhile, so a claim of this quorum ends.
func (d *Driver) wait(now time.Time, waits ...Wait) {
	d.step = Waiting
	d.pause(now, waits...)
	if d.control.Controller.KRaft() {
		d.release()
	}
}

func (d *Driver) release() {
	d.mirror = nil
	d.Brokers.Stop()
	d.commit(d.control.Release(), func(time.Time) { d.events = append(d.events, Event{Kind: Released}) })
}

// claimForCopy takes the cluster from ZooKeeper's controller. The next look reads what that has
// left. /migration may be from an earlier migration, so it is reset.
//
// A deposed controller must not claim a cluster that its successor has copied and given back. The
// next controller would take that claim for the copy's, and overwrite ZooKeeper with an outdated
// log. So the controller confirms that it still leads. Its claim fails if another followed the
// look.
func (d *Driver) claimForCopy(time.Time, *zktree.Contents, []kafka.BrokerID) {
	d.job = &Job{Confirm: true, then: func(now time.Time, _ Outcome) {
		d.step, d.waits = Copying, nil
		ops := d.control.Claim(now, d.opt.NodeID, d.epoch)
		if d.control.Migration.Damaged {
			d.events = append(d.events, Event{Kind: Replaced})
		}
		d.control.Migration.Rollback = false
		d.claim(now, append(ops, d.control.Record(-1, -1)...), d.look)
	}}
}

func (d *Driver) claim(now time.Time, ops []znode.Op, then func()) {
	d.claimed = now
	d.commit(ops, func(time.Time) {
		d.events = append(d.events, Event{Kind: Claimed})
		then()
	})
}

func (d *Driver) copy(_ time.Time, contents *zktree.Contents, brokers []kafka.BrokerID) {
	d.job = &Job{Copy: &Copy{contents.Records, brokers}, then: func(now time.Time, o Outcome) {
		d.events = append(d.events, Event{Kind: Copied, Took: now.Sub(d.claimed), Count: len(contents.Records)})
		d.floor, d.written = o.Offset, o.Offset
		d.follow(zktree.NewMirror(contents, d.opt.Passwords))
	}}
}

// resume goes on after the copy, in a new epoch or after a failure.
func (d *Driver) resume(now time.Time, tree znode.Tree) {
	mirror := zktree.NewMirror(zktree.Parse(tree, d.opt.Passwords), d.opt.Passwords)
	follow := func() {
		d.job = &Job{Resume: true, then: func(_ time.Time, o Outcome) {
			d.floor = o.Offset
			d.follow(mirror)
		}}
	}
	switch d.outdated = mirror.Ahead(d.image, &d.control); {
	case d.outdated != "":
		d.standDown(now)
	case d.holdsClaim():
		follow()
	case d.halted: // a broker has taken over on the way back
		d.standDown(now)
	case d.control.Controller.KRaft():
		// A claim that is newer than /migration would look like one that was taken from a broker.
		ops, m := d.control.Claim(now, d.opt.NodeID, d.epoch), d.control.Migration
		d.claim(now, append(ops, d.control.Record(m.Offset, m.Epoch)...), follow)
	default: // a broker can write until the claim, so the tree is read again
		d.claim(now, d.control.Claim(now, d.opt.NodeID, d.epoch), d.look)
	}
}

func (d *Driver) follow(mirror *zktree.Mirror) {
	d.step, d.mirror, d.due = Syncing, mirror, time.Time{}
}

// standDown leaves the cluster to ZooKeeper for good.
func (d *Driver) standDown(now time.Time) {
	d.step = RolledBack
	d.Brokers.Stop()
	switch m := d.control.Migration; {
	case !d.halted:
		d.halt()
	case d.holdsClaim() || d.claimedLate() || d.mayEndInheritedClaim() || (m.Rollback && !d.control.Controller.KRaft()):
		d.release()
	case d.outdated != "":
		d.pause(now, append(d.inKRaftMode(stranded), waitFor(Outdated, kafka.NoBroker, "ZooKeeper has changes that the metadata log lacks: %s. "+
			"These controllers no longer change anything. Finish the way back, and migrate again with empty directories.", d.outdated))...)
	default:
		d.pause(now, d.inKRaftMode(stranded)...)
	}
}

// claimedLate reports whether a deposed controller of this quorum has claimed the cluster for a
// copy. It can't make one, and its claim keeps the brokers from electing a controller.
// Releases up to 0.4.0 may have stored such a claim in ZooKeeper; see claimForCopy.
func (d *Driver) claimedLate() bool {
	return d.predecessorHoldsClaim() && !d.control.Migration.Copied()
}

// mayEndInheritedClaim reports whether a controller that stands down ends its predecessor's claim.
// Nobody else would, and the brokers can't elect a controller while it stays.
//
// The claim must have been taken from a broker, or the operator must have asked for the way back.
// Otherwise this log may just be an old copy. No broker may serve in KRaft mode, because
// ZooKeeper's controller would give its partitions a second leader.
func (d *Driver) mayEndInheritedClaim() bool {
	goesBack := d.control.Interrupted() || d.control.Migration.Rollback
	return d.predecessorHoldsClaim() && goesBack && len(d.inKRaftMode(stranded)) == 0
}

func (d *Driver) predecessorHoldsClaim() bool {
	c := d.control.Controller
	return c.KRaft() && c.KRaftEpoch < d.epoch && slices.Contains(d.opt.Voters(), c.ID)
}

const stranded = "The controllers have lost their claim in ZooKeeper, so no leader can change. Restart it in ZooKeeper mode. " +
	"If no broker has been the controller since, you can instead restart the controllers without the zookeeper settings, which completes the migration."

// inKRaftMode returns a Wait for each broker that serves in KRaft mode.
func (d *Driver) inKRaftMode(advice string) (waits []Wait) {
	for b := range d.image.Brokers() {
		if !b.MigratingZk && !b.Fenced {
			waits = append(waits, waitFor(ForMode, b.ID, "Broker %d runs in KRaft mode. %s", b.ID, advice))
		}
	}
	return waits
}

func (d *Driver) halt() {
	d.job = &Job{Halt: true, then: func(_ time.Time, o Outcome) {
		d.halted, d.floor = true, o.Offset
		// The tree is read again. A broker may have written to it just after the claim, and
		// ZooKeeper's controller would obey an old request to delete a topic.
		d.mirror, d.due = nil, time.Time{}
	}}
}

// write makes ZooKeeper hold the newest image. It sets /migration even without changes, which is
// how the Driver notices another controller or a request for the way back.
func (d *Driver) write(began time.Time) {
	image, at, event := d.image, d.image.Provenance(), Event{Kind: Wrote}
	writes := d.mirror.Update(image, &d.control)
	if d.step == Syncing {
		event.Kind = Synced
		for _, path := range zktree.Removals(writes) {
			d.events = append(d.events, Event{Kind: Removed, Path: path})
		}
	}
	var next func(time.Time)
	next = func(time.Time) {
		var ops []znode.Op
		ops, writes = firstTransaction(writes)
		event.Count += len(ops)
		if len(writes) > 0 {
			m := d.control.Migration
			d.commit(append(d.control.Record(m.Offset, m.Epoch), ops...), next)
			return
		}
		d.commit(append(d.control.Record(at.Offset, at.Epoch), ops...), func(now time.Time) {
			event.Took = now.Sub(began)
			d.events = append(d.events, event)
			d.wrote(now, image)
		})
	}
	next(began)
}

func firstTransaction(writes []zktree.Write) (ops []znode.Op, rest []zktree.Write) {
	const overhead = 100 // of an operation, with its ACLs and a chroot
	for size := 0; len(writes) > 0; writes = writes[1:] {
		for _, op := range writes[0] {
			size += len(op.Path) + len(op.Data) + overhead
		}
		if size > maxTransaction && len(ops) > 0 {
			break
		}
		ops = append(ops, writes[0]...)
	}
	return ops, writes
}

// wrote passes an image on to the brokers, and takes the next step back if that was requested.
func (d *Driver) wrote(now time.Time, image *metadata.Image) {
	d.step, d.written = DualWrite, image.Provenance().Offset
	d.waits, d.backoff, d.due = nil, 0, now.Add(pollInterval)
	d.Brokers.Publish(image, d.control.Epoch)
	skipped := slices.Sorted(maps.Keys(d.mirror.Skipped))
	for _, path := range skipped[:min(len(skipped), maxProblems)] {
		d.waits = append(d.waits, waitFor(ForZnode, kafka.NoBroker, "The znode %s differs from the metadata log: %v.", path, d.mirror.Skipped[path]))
	}
	if !d.control.Migration.Rollback {
		return
	}
	d.step = RollingBack
	if d.halted { // floor has made sure that the image is the final one
		if d.handOver.IsZero() {
			d.handOver = now.Add(maxHandOver)
		}
		// ZooKeeper's controller will not repeat a StopReplica, and a log that stays behind blocks
		// the next topic of its name.
		d.due = now.Add(retryBackoff.First)
		if d.Brokers.Reached(d.floor) || now.After(d.handOver) {
			d.due = time.Time{}
			d.release()
		}
		return
	}
	blocking := d.inKRaftMode("Restart it in ZooKeeper mode, with " + flag + ".")
	d.waits = append(d.waits, blocking...)
	if len(blocking) == 0 {
		d.halt()
	}
}

// Status returns the state of the migration.
func (d *Driver) Status() Status {
	s := describe(d.image, d.opt.NodeID)
	s.Active = d.image.Provenance().Epoch == d.epoch
	if !s.Active || !d.image.ZkMigration().Running() {
		return s.withNext()
	}
	s.Step, s.Waiting = cmp.Or(d.step, s.Step), append(s.Waiting, d.waits...)
	if d.image.ZkMigration() == metadata.Migrating && d.step != RolledBack {
		s.Lag = int64(d.image.Provenance().Offset - d.written)
	}
	for id, err := range d.Brokers.Failing() {
		s.Waiting = append(s.Waiting, waitFor(ForAnswer, id, "Broker %d does not accept the controller's requests on the listener %s: %v. "+
			"If it runs, the controllers need the brokers' settings for that listener, and the ACL ClusterAction.", id, d.opt.Listener, err))
	}
	return s.withNext()
}
