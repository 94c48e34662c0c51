package controllerloop

import (
	"container/heap"
	"errors"
	"log/slog"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/cluster/liveness"
	"github.com/highwater/highwater/internal/insight/timeline"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/zookeeper/migration"
)

// Decider runs the active controller, writes its decisions to the log, and holds back each response
// until the decision is committed. It has no goroutine and no clock, so that the simulator can run
// the same code. It is not safe for concurrent use.
type Decider struct {
	opt       Options
	log       *slog.Logger
	active    *controller.Controller // nil while this node does not lead
	committed kafka.Offset
	parked    []*parked // in ascending offset order
	deadlines deadlines
	tasks     []*task
	postponed []request // until the controller's HandoverProgress differs from progress
	progress  int
	suspects  liveness.Suspects // may arrive before the news that this node leads
	deciding  bool              // the Controller is handling a request, or has panicked while it did

	refusalLogged time.Time // the last line about a refused change of an ISR
}

// NewDecider returns a Decider for a node that is not the leader yet.
func NewDecider(o Options) *Decider {
	o.Controller.CompareCopies = o.Ask != nil
	d := &Decider{opt: o, log: o.Logger, committed: -1}
	if d.log == nil {
		d.log = slog.New(slog.DiscardHandler)
	}
	return d
}

// Lead handles a change of the quorum's leader.
func (d *Decider) Lead(now time.Time, to *Leadership) error {
	if d.active != nil {
		if to.Local && to.Epoch == d.active.Epoch() {
			return nil
		}
		d.log.Info("resigned as active controller", "epoch", d.active.Epoch())
		d.drop()
	}
	if to.Local {
		return d.activate(to, now)
	}
	return nil
}

// Committed records that everything up to and including last is committed, and sends the responses
// waiting for it.
func (d *Decider) Committed(last kafka.Offset) {
	d.committed = last
	d.release()
}

// Share offers the active controller a committed image; see controller.Controller.Share.
func (d *Decider) Share(committed *metadata.Image) {
	if d.active != nil {
		d.active.Share(committed)
	}
}

// HeartbeatArrived records when a broker's heartbeat arrived.
func (d *Decider) HeartbeatArrived(id kafka.BrokerID, epoch kafka.BrokerEpoch, at time.Time) {
	if d.active != nil {
		d.active.HeartbeatArrived(id, epoch, at)
	}
}

// SetSuspects replaces the evidence against brokers. The next Tick acts on it.
func (d *Decider) SetSuspects(s liveness.Suspects) {
	d.suspects = s
	if d.active != nil {
		d.active.SetSuspects(s)
	}
}

// Tick responds to expired requests and makes the periodic decisions that are due.
func (d *Decider) Tick(now time.Time) error {
	d.expire(now)
	if err := d.tick(now); err != nil {
		return err
	}
	if err := d.resume(now); err != nil {
		return err
	}
	return d.stepTasks(now)
}

// Wait returns the time until Tick has something to do, but at most an hour.
func (d *Decider) Wait(now time.Time) time.Duration {
	wait := time.Hour
	if d.active != nil {
		if at := d.active.Deadline(); !at.IsZero() {
			wait = min(wait, at.Sub(now))
		}
	}
	if d.mayResume() {
		return 0
	}
	if len(d.deadlines) > 0 {
		wait = min(wait, d.deadlines[0].deadline.Sub(now))
	}
	for _, t := range d.tasks {
		if t.answered {
			return 0
		}
		wait = min(wait, t.Deadline().Sub(now))
	}
	return max(wait, 0)
}

// Decide passes a request to the controller. It calls done once, as described at Loop.Decide,
// unless it returns an error.
func (d *Decider) Decide(now time.Time, req kmsg.Request, x controller.Context, deadline time.Time, done func(kmsg.Response, error)) error {
	return d.decide(request{req, x, deadline, done, now}, now)
}

// Limits on one batch. maxBatchRecords is Kafka's maxRecordsPerBatch, and maxBatchBytes is the
// log's own limit.
const (
	maxBatchRecords = controller.MaxRecords
	maxBatchBytes   = 8 << 20
	// Upper bounds on what the log adds to the values.
	batchOverhead  = 64
	recordOverhead = 64
)

// parked is a response waiting for offset to be committed.
type parked struct {
	request
	resp     kmsg.Response
	changes  []timeline.Event
	offset   kafka.Offset
	index    int // position in deadlines; -1 if not contained
	answered bool
}

// activate starts the controller of a new epoch.
func (d *Decider) activate(to *Leadership, now time.Time) error {
	d.committed = max(d.committed, to.Image.Provenance().Offset)
	d.active = controller.New(d.opt.Controller, to.Image, to.Epoch, to.NextOffset, now)
	res, err := d.active.Activate(to.InTransaction, to.Bootstrap)
	if err != nil {
		return err
	}
	if v := to.Image.MetadataVersion(); v == 0 {
		d.log.Info("became active controller of a new cluster", "epoch", to.Epoch)
	} else {
		d.log.Info("became active controller", "epoch", to.Epoch, "metadataVersion", v.String(), "inTransaction", to.InTransaction)
	}
	if !d.opt.Controller.Migrates {
		for _, w := range migration.Describe(to.Image, d.opt.Controller.NodeID, true).Waiting {
			d.log.Error("the migration from ZooKeeper waits", "reason", w.Reason, "detail", w.Text)
		}
	}
	d.active.SetSuspects(d.suspects)
	d.repair(now, d.active.PendingTxnRepairs(), nil)
	_, err = d.write(res, now)
	return err
}

// drop ends the epoch. Requests still waiting get NOT_CONTROLLER because their decisions may never
// be committed.
func (d *Decider) drop() {
	d.active, d.deciding = nil, false
	for _, p := range d.parked {
		d.tellParked(p, nil, kerr.NotController)
	}
	for _, t := range d.tasks {
		if t.waiting != nil {
			t.waiting.done(nil, kerr.NotController)
		}
	}
	for _, r := range d.postponed {
		r.done(nil, kerr.NotController)
	}
	d.parked, d.deadlines, d.tasks, d.postponed = nil, nil, nil, nil
}

// tick makes the periodic decisions that are due.
func (d *Decider) tick(now time.Time) error {
	for d.active != nil {
		if at := d.active.Deadline(); at.IsZero() || at.After(now) {
			return nil
		}
		if _, err := d.write(d.active.Tick(now), now); err != nil {
			return err
		}
	}
	return nil
}

// logChanges logs which brokers can no longer lead partitions and which ones can do so again,
// which partitions lack a rack, and the end of a migration.
func (d *Decider) logChanges(records []controller.Record) {
	if lacking := d.active.LackingRacks(records); lacking != nil {
		d.log.Warn("partitions are in sync in too few racks, and refuse writes with acks=all", "partitions", len(lacking), "first", lacking[0],
			"fix", "bring the other rack back, or lower "+safeguard.MinRacksKey)
	}
	for _, r := range records {
		if m, ok := r.Message.(*schema.ZkMigrationStateRecord); ok && metadata.ZkMigration(m.ZkMigrationState) == metadata.PostMigration {
			d.log.Info("completing the migration; ZooKeeper is no longer kept up to date")
		}
		c, ok := r.Message.(*schema.BrokerRegistrationChangeRecord)
		switch {
		case !ok || c.Fenced == 0:
		case c.Fenced > 0:
			d.log.Info("fenced broker; other brokers lead its partitions", "broker", c.BrokerID, "brokerEpoch", c.BrokerEpoch)
		default:
			d.log.Info("unfenced broker", "broker", c.BrokerID, "brokerEpoch", c.BrokerEpoch)
		}
	}
}

func (d *Decider) decide(r request, now time.Time) error {
	if d.active == nil {
		r.done(nil, kerr.NotController)
		return nil
	}
	if !r.deadline.IsZero() && !now.Before(r.deadline) {
		r.done(nil, kerr.RequestTimedOut)
		return nil
	}
	r.context.Now = now
	d.deciding = true
	res, ok := d.active.Handle(r.context, r.req)
	d.deciding = false
	if !ok {
		r.done(nil, kerr.UnsupportedVersion)
		return nil
	}
	if res.Postponed {
		return d.postpone(r, res, now)
	}
	if resp, ok := res.Response.(*kmsg.AlterPartitionResponse); ok {
		d.logRefusedISR(now, r.req, resp)
	}
	return d.respond(r, res, now)
}

// respond writes the decision about a request, and responds once it is committed.
func (d *Decider) respond(r request, res controller.Result, now time.Time) error {
	if res.Query != nil {
		d.runQuery(now, res, &r)
		return nil
	}
	changes := d.unrecordedChanges(res)
	wrote, err := d.writeFor(r.context.Author, res, now)
	if errors.Is(err, controller.ErrTooLarge) {
		r.done(schema.ErrorResponse(r.req, err), nil)
		return nil
	}
	if err != nil {
		return err
	}
	if !wrote {
		r.done(nil, kerr.NotController)
		return nil
	}
	p := &parked{request: r, resp: res.Response, changes: changes, offset: d.active.NextOffset() - 1, index: -1}
	// A decision without records is based on the working state, which may contain uncommitted
	// records. The response therefore waits until that entire state is committed.
	if p.offset <= d.committed {
		d.recordChanges(p)
		r.done(p.resp, nil)
		return nil
	}
	d.parked = append(d.parked, p)
	if !r.deadline.IsZero() {
		heap.Push(&d.deadlines, p)
	}
	return nil
}

// write proposes a Result's records and applies them to the working state. It returns false if this
// node is no longer the leader, in which case the Controller is dropped. The error is ErrTooLarge
// if the records don't fit into a batch.
func (d *Decider) write(res controller.Result, now time.Time) (bool, error) {
	return d.writeFor(timeline.Author{}, res, now)
}

// writeFor is write for the decision about a request.
func (d *Decider) writeFor(author timeline.Author, res controller.Result, now time.Time) (bool, error) {
	if res.KRaftVersion > 0 {
		if _, err := d.opt.Log.UpgradeKRaftVersion(d.active.Epoch(), res.KRaftVersion); err != nil {
			d.giveUp(err)
			return false, nil
		}
	}
	elected, returned := d.active.UncleanElections(res.Records)
	res = controller.NoteUnclean(d.active.Image(), res)
	if len(elected)+len(returned) > 0 {
		res = d.active.NoteAcceptedLosses(res)
	}
	records := res.Records
	for len(records) > 0 {
		values, n, err := encode(records)
		if err != nil {
			return false, err
		}
		if n == 0 || (res.Atomic && n < len(records)) {
			return false, controller.ErrTooLarge
		}
		d.attribute(author)
		last, err := d.opt.Log.Propose(d.active.Epoch(), values)
		if err != nil {
			d.giveUp(err)
			return false, nil
		}
		isrs := isrLines(d.active.Image(), records[:n])
		if err := d.active.Apply(last-kafka.Offset(n)+1, records[:n], now); err != nil {
			return false, err
		}
		d.logChanges(records[:n])
		d.logISRs(isrs)
		records = records[n:]
	}
	if res.Appended != nil {
		res.Appended(d.active.NextOffset() - 1)
	}
	d.logUnclean(res.Compared, elected, returned)
	d.logRecovery(res.Recovery)
	for _, n := range res.Notices {
		d.log.Info(n.Text, n.Args...)
	}
	d.repair(now, elected, returned)
	if res.Query != nil || (res.Survey != nil && d.opt.Ask != nil) {
		d.runQuery(now, res, nil)
	}
	return true, nil
}

// giveUp ends the epoch of a controller that can't write.
func (d *Decider) giveUp(err error) {
	d.log.Info("could not write to metadata log", "epoch", d.active.Epoch(), "error", err)
	d.resign()
}

func (d *Decider) resign() {
	epoch := d.active.Epoch()
	d.drop()
	// This node may still be the leader of the quorum, but a leader without a controller is
	// useless.
	d.opt.Log.Resign(epoch)
}

// encode returns the encoded values of the first n records, which is as many as fit into one batch.
// n is 0 if the first record alone is too large. All values share one buffer.
func encode(records []controller.Record) (values [][]byte, n int, err error) {
	var buf []byte
	ends := make([]int, 0, min(len(records), maxBatchRecords))
	for _, r := range records {
		if len(ends) == maxBatchRecords {
			break
		}
		grown, err := schema.AppendFrame(buf, r.Message, r.Version)
		if err != nil {
			return nil, 0, err
		}
		if len(grown)+batchOverhead+recordOverhead*(len(ends)+1) > maxBatchBytes {
			break
		}
		buf = grown
		ends = append(ends, len(buf))
	}
	values = make([][]byte, len(ends))
	start := 0
	for i, end := range ends {
		values[i] = buf[start:end:end]
		start = end
	}
	return values, len(ends), nil
}

// release sends the responses to committed decisions.
func (d *Decider) release() {
	n := 0
	for n < len(d.parked) && d.parked[n].offset <= d.committed {
		p := d.parked[n]
		d.parked[n] = nil
		d.recordChanges(p)
		d.tellParked(p, p.resp, nil)
		n++
	}
	d.parked = d.parked[n:]
	if len(d.parked) == 0 {
		d.parked = nil
	}
}

func (d *Decider) expire(now time.Time) {
	for len(d.deadlines) > 0 && !now.Before(d.deadlines[0].deadline) {
		d.tellParked(d.deadlines[0], nil, kerr.RequestTimedOut)
	}
}

// tellParked sends the response to a parked request, unless it has already been sent.
func (d *Decider) tellParked(p *parked, resp kmsg.Response, err error) {
	if p.index >= 0 {
		heap.Remove(&d.deadlines, p.index)
	}
	if !p.answered {
		p.answered = true
		p.done(resp, err)
	}
}

// deadlines is a heap with the earliest deadline first.
type deadlines []*parked

func (d deadlines) Len() int           { return len(d) }
func (d deadlines) Less(i, j int) bool { return d[i].deadline.Before(d[j].deadline) }
func (d deadlines) Swap(i, j int) {
	d[i], d[j] = d[j], d[i]
	d[i].index, d[j].index = i, j
}

// Push implements heap.Interface.
func (d *deadlines) Push(x any) {
	p := x.(*parked)
	p.index = len(*d)
	*d = append(*d, p)
}

// Pop implements heap.Interface.
func (d *deadlines) Pop() any {
	old := *d
	p := old[len(old)-1]
	old[len(old)-1] = nil
	*d = old[:len(old)-1]
	p.index = -1
	return p
}
