package zksim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/cluster/controllerloop"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/zookeeper/migration"
	"github.com/highwater/highwater/internal/zookeeper/zktree"
	"github.com/highwater/highwater/internal/zookeeper/znode"
)

// quorum is three controllers with one log. A batch is committed some time after it is proposed. An
// election keeps a random part of the rest.
type quorum struct {
	process
	voters    []*voter
	passwords *zktree.Passwords
	terms     []*term // the last one is the newest
	leader    *term   // nil during an election
	stopped   bool    // by the operator
	slowUntil time.Time

	delta  *metadata.Delta
	image  *metadata.Image // committed
	images map[kafka.Offset]*metadata.Image
}

type voter struct {
	id        kafka.BrokerID
	migrates  bool // has zookeeper.metadata.migration.enable=true
	downUntil time.Time
}

// term is the controller and the Driver of one epoch. It goes on for a while after it is deposed.
type term struct {
	process
	q       *quorum
	voter   *voter
	epoch   kafka.LeaderEpoch
	decider *controllerloop.Decider
	driver  *migration.Driver // nil without the setting
	tail    [][][]byte        // the batches that are not committed
	next    kafka.Offset
	image   *metadata.Image // what the Driver has
	alarm   time.Time
	unread  map[string]bool // subjects that brokers have written since the halt or a later read
}

func newQuorum(c *Cluster) *quorum {
	q := &quorum{process: process{c: c}, delta: metadata.NewDelta(metadata.Empty()), image: metadata.Empty(), images: map[kafka.Offset]*metadata.Image{}}
	var err error
	q.passwords, err = zktree.PasswordsOf(nil)
	c.check.must(err)
	for id := range kafka.BrokerID(3) {
		q.voters = append(q.voters, &voter{id: 3001 + id, migrates: true})
	}
	q.every(600*time.Millisecond, q.tick)
	return q
}

func (q *quorum) running() []*voter {
	return slices.DeleteFunc(slices.Clone(q.voters), func(v *voter) bool { return q.stopped || q.c.w.Now.Before(v.downUntil) })
}

func (q *quorum) tick() {
	running := q.running()
	switch t := q.leader; {
	case len(running) < 2:
		q.depose(q.c.upTo(requestTimeout))
	case t == nil:
		q.elect(pick(q.c.rand, running...))
	case q.image.MetadataVersion().Facts().ControllerRegistrationSupported:
		for _, v := range running {
			if r := q.image.Controller(v.id); r == nil || r.ZkMigrationReady != v.migrates {
				t.decide(&kmsg.ControllerRegistrationRequest{ControllerID: int32(v.id), ZkMigrationReady: v.migrates}, func(kmsg.Response) {})
			}
		}
	}
}

// kill ends a voter's process, and starts it again later.
func (q *quorum) kill(v *voter, downtime time.Duration) {
	v.downUntil = q.c.w.Now.Add(downtime)
	for _, t := range q.terms {
		t.ended = t.ended || t.voter == v
	}
	if q.leader != nil && q.leader.ended {
		q.leader = nil
	}
}

func (q *quorum) stop() {
	q.stopped = true
	for _, v := range q.voters {
		q.kill(v, 0)
	}
}

// depose takes the majority from the leader, which notices that after a while.
func (q *quorum) depose(notices time.Duration) {
	if t := q.leader; t != nil {
		q.leader = nil
		t.after(notices, func() {
			q.c.check.must(t.decider.Lead(q.c.w.Now, &controllerloop.Leadership{Epoch: t.epoch + 1}))
			t.ended = true
		})
	}
}

func (q *quorum) elect(v *voter) {
	c := q.c
	q.kill(v, 0) // a node has one term at a time
	if n := len(q.terms); n > 0 {
		old := q.terms[n-1]
		for _, batch := range old.tail[:c.rand.IntN(len(old.tail)+1)] {
			q.replay(old.epoch, batch)
		}
	}
	t := &term{process: process{c: c}, q: q, voter: v, epoch: kafka.LeaderEpoch(len(q.terms) + 1), image: metadata.Empty()}
	q.terms, q.leader = append(q.terms, t), t
	to := &controllerloop.Leadership{Epoch: t.epoch, Local: true, Image: q.image, InTransaction: q.delta.InTransaction(),
		Bootstrap: []controller.Record{{Message: &schema.FeatureLevelRecord{Name: metadata.MetadataVersionFeature, FeatureLevel: int16(c.version)}}}}
	if to.InTransaction {
		c.count("copies aborted")
	}
	q.delta.Skip(metadata.Provenance{Offset: q.delta.At().Offset + 1, Epoch: t.epoch}) // the leader's control record
	t.next = q.delta.At().Offset + 1
	to.NextOffset = t.next
	var ids []kafka.BrokerID
	for _, v := range q.voters {
		ids = append(ids, v.id)
	}
	t.decider = controllerloop.NewDecider(controllerloop.Options{Log: t, Controller: controller.Options{
		NodeID: v.id, ClusterID: clusterID, Rand: c.rand, SessionTimeout: sessionTimeout, MaxIdleInterval: time.Second,
		DeleteTopicEnable: true, Migrates: v.migrates, BrokerListener: listener, QuorumNodes: ids,
	}})
	if v.migrates {
		t.driver = migration.New(migration.Options{NodeID: v.id, ClusterID: clusterID, Listener: listener, Passwords: q.passwords,
			Voters: func() []kafka.BrokerID { return ids }}, t.epoch)
	}
	c.w.Log("%v leads", t)
	c.check.must(t.decider.Lead(c.w.Now, to))
	q.replay(t.epoch, nil)
	t.publish()
	t.turn()
}

func (q *quorum) replay(epoch kafka.LeaderEpoch, batch [][]byte) {
	for _, value := range batch {
		q.c.check.must(q.delta.ReplayBytes(metadata.Provenance{Offset: q.delta.At().Offset + 1, Epoch: epoch}, value))
		if q.c.w.Trace != nil {
			if r, _, err := schema.ReadFramed(schema.LogMetadata, value); err == nil && r.Info().Name != "NoOpRecord" {
				q.c.w.Log("log %d: %s %.200s", q.delta.At().Offset, r.Info().Name, q.c.zk.encode(r))
			}
		}
	}
	q.image, _ = q.delta.Apply()
	q.images[q.image.Provenance().Offset] = q.image
}

// status returns what the active controller reports. Its Step is empty if there is none.
func (q *quorum) status() migration.Status {
	switch t := q.leader; {
	case t == nil:
		return migration.Status{}
	case t.driver == nil:
		return migration.Describe(t.image, t.voter.id, true)
	default:
		return t.driver.Status()
	}
}

// ask sends a request to the active controller. The response is nil after a failure.
func (c *Cluster) ask(from *process, req kmsg.Request, done func(kmsg.Response)) {
	var t *term
	var to *process
	if q := c.quorum; q != nil && len(q.terms) > 0 {
		t = q.terms[len(q.terms)-1]
		to = &t.process
	}
	call(from, to, func(answer func(kmsg.Response)) { t.decide(req, answer) }, func(resp kmsg.Response, _ bool) { done(resp) })
}

func (t *term) String() string { return fmt.Sprintf("controller %d in epoch %d", t.voter.id, t.epoch) }

// Propose implements controllerloop.Log.
func (t *term) Propose(_ kafka.LeaderEpoch, records [][]byte) (kafka.Offset, error) {
	t.tail = append(t.tail, records)
	t.next += kafka.Offset(len(records))
	t.after(max(t.q.slowUntil.Sub(t.c.w.Now), 0)+t.c.latency()+t.c.upTo(20*time.Millisecond), t.commit)
	return t.next - 1, nil
}

// UpgradeKRaftVersion implements controllerloop.Log.
func (t *term) UpgradeKRaftVersion(kafka.LeaderEpoch, int16) (kafka.Offset, error) {
	return 0, errors.ErrUnsupported
}

// Resign implements controllerloop.Log.
func (t *term) Resign(kafka.LeaderEpoch) { t.c.check.must(fmt.Errorf("%v has resigned", t)) }

func (t *term) commit() {
	if t.q.leader == t {
		t.q.replay(t.epoch, t.tail[0])
		t.tail = t.tail[1:]
		t.decider.Committed(t.q.delta.At().Offset)
		t.publish()
	}
}

// publish passes the committed image to the Driver. That may be before or after the responses.
func (t *term) publish() {
	image := t.q.image
	t.after(t.c.latency(), func() {
		if image.Provenance().Offset > t.image.Provenance().Offset {
			t.image = image
			t.turn()
		}
	})
}

func (t *term) decide(req kmsg.Request, answer func(kmsg.Response)) {
	now := t.c.w.Now
	if q, ok := req.(*kmsg.BrokerHeartbeatRequest); ok {
		t.decider.HeartbeatArrived(kafka.BrokerID(q.BrokerID), kafka.BrokerEpoch(q.BrokerEpoch), now)
	}
	t.c.check.must(t.decider.Decide(now, req, controller.Context{}, time.Time{}, func(resp kmsg.Response, _ error) { answer(resp) }))
	t.turn()
}

// turn does what packages controllerloop and migrationloop do after each event.
func (t *term) turn() {
	now := t.c.w.Now
	t.c.check.must(t.decider.Tick(now))
	alarm := now.Add(t.decider.Wait(now))
	if d := t.driver; d != nil {
		d.SetImage(t.image)
		for _, r := range d.Brokers.Next(now) {
			to := t.c.broker(int32(r.Broker))
			call(&t.process, to.serving(), func(answer func(error)) { answer(to.obey(orderOf(r.Body))) }, func(err error, ok bool) {
				if ok && !t.c.chance(0.02) { // or the connection ends before the answer
					d.Brokers.Answered(t.c.w.Now, r, responseTo(r.Body, kerr.Code(err)), nil)
				} else {
					d.Brokers.Answered(t.c.w.Now, r, nil, kerr.NetworkException)
				}
				t.turn()
			})
		}
		if job := d.Next(now); job != nil {
			t.start(job)
		}
		d.TakeEvents()
		for _, at := range []time.Time{d.Deadline(), d.Brokers.Deadline()} {
			if !at.IsZero() && at.Before(alarm) {
				alarm = at
			}
		}
	}
	if !t.alarm.After(now) || alarm.Before(t.alarm) {
		t.alarm = alarm
		t.after(alarm.Sub(now), func() {
			if t.alarm.Equal(alarm) {
				t.turn()
			}
		})
	}
}

func (t *term) start(job *migration.Job) {
	c := t.c
	done := func(o migration.Outcome) {
		t.after(0, func() {
			t.driver.SetImage(t.image)
			t.driver.Finished(c.w.Now, job, o)
			t.turn()
		})
	}
	c.faults.reach(momentOf(job))
	if job.Halt || (job.Read != nil && t.unread != nil) {
		t.unread = map[string]bool{}
	}
	switch {
	case job.Read != nil:
		c.zk.read(&t.process, job.Read, func(tree znode.Tree, err error) { done(migration.Outcome{Tree: tree, Err: err}) })
	case job.Commit != nil:
		c.zk.write(t, job.Commit, func(err error) { done(migration.Outcome{Err: err}) })
	default:
		t.after(c.latency(), func() {
			c.w.Log("%v: confirm %t, copy %t, resume %t, renew %v, halt %t", t, job.Confirm, job.Copy != nil, job.Resume, job.Renew, job.Halt)
			c.check.must(t.decider.Migrate(c.w.Now, t.epoch, job, done))
		})
	}
}
