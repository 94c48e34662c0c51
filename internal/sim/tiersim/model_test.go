package tiersim

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/kept"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/partition/remote"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/storage"
	"github.com/highwater/highwater/internal/partition/tiered"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/schema"
)

var (
	seeds  = flag.Uint64("seeds", 0, "how many seeds each test runs; 0 means the test's own number")
	only   = flag.Int64("seed", -1, "runs only this seed, and prints what happens")
	events = map[string]int{}
)

func TestModel(t *testing.T) {
	sweep(t, 40, run, "read a remote batch", "remote records have expired", "skipped records that are in remote storage", "truncated log to match leader",
		"restored leader epochs from remote storage", "skipping an invalid record of the catalogue", "moved",
		"restored producer snapshot from remote storage")
}

// sweep runs seeds. Each of the events in reach must happen.
func sweep(t *testing.T, usual uint64, run func(*testing.T, uint64) error, reach ...string) {
	clear(events)
	for seed := range max(cmp.Or(*seeds, usual), uint64(*only+1)) {
		if *only < 0 || seed == uint64(*only) {
			if err := run(t, seed); err != nil {
				t.Errorf("seed %d: %v", seed, err)
			}
		}
	}
	for _, name := range reach {
		if t.Log(name, events[name]); events[name] == 0 && *only < 0 {
			t.Errorf("never happened: %s", name)
		}
	}
}

func run(t *testing.T, seed uint64) error {
	return newWorld(t, seed, false).run(func(w *world) {
		w.storm()
		w.heal()
		[]func(){w.deleteTopic, w.forgetTopic, w.switchOffAndOn, w.loseCatalog, w.loseStore, w.splitStore, w.reuseOffsets, w.forgetConfigs}[w.rng.IntN(8)]()
	})
}

func (w *world) run(script func(*world)) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%v\n%s", p, debug.Stack())
		}
		for _, j := range w.jobs {
			j.stop()
		}
	}()
	w.unclean, w.faults = w.oneIn(2), 8<<w.rng.IntN(5)
	w.set("remote.log.delete.on.disable", true)
	w.set("remote.storage.enable", true)
	w.set("local.retention.bytes", 400*w.rng.IntN(4))
	script(w)
	return nil
}

// storm runs with most of the usual events, and with more.
func (w *world) storm(more ...func(*broker)) {
	events := append(slices.DeleteFunc(w.events(), func(func(*broker)) bool { return w.oneIn(3) }), more...)
	for range 500 {
		if w.step(); w.oneIn(8) {
			events[w.rng.IntN(len(events))](w.brokers[w.rng.IntN(3)])
		}
	}
}

// step lets a tenth of a second pass.
func (w *world) step() {
	w.now = w.now.Add(remote.TickInterval)
	for i, b := range w.brokers {
		if b.powerless() {
			b.stop(false)
		}
		// For some seconds, each broker in turn hears of no metadata and copies nothing.
		if w.faults == 0 && !b.cutOff || w.faults > 0 && w.now.Unix()/5%6 != int64(i) && i < 3 {
			if w.faults == 0 || w.oneIn(4) {
				b.update()
			}
			b.fetch()
		}
		if b.process != nil {
			if b.manager.Tick(); w.together && i < 3 {
				b.tend()
			}
		}
		if r := b.replica(); r != nil {
			w.use(b, r)
		}
	}
	for range min(8*len(w.jobs), 25) {
		w.work()
	}
	if w.oneIn(20) && !w.slowDeletions {
		w.arrive()
	}
	if p, b := w.state(), w.brokers[w.rng.IntN(3)]; p.Leader == kafka.NoBroker && b.process != nil {
		w.change(b.id, b.id)
	} else if w.faults > 0 && w.now.Unix()/5%6 == int64(b.id-1) && p.InISR(b.id) && w.oneIn(4) && w.spares(b) && len(p.ISR) > 1 {
		w.expel(b.id)
	}
}

// spares reports whether a broker may fail. Without unclean elections, broker 1 stays in the ISR.
func (w *world) spares(b *broker) bool { return w.unclean || b.id != 1 }

// use does the work of clients and of storageloop.
func (w *world) use(b *broker, r *replica.Replica) {
	if leads, _ := r.Leads(); leads && w.faults > 0 && w.oneIn(2) {
		w.produce(r, w.rng.Int64N(4), w.oneIn(2))
	}
	if w.check(b); w.oneIn(6) {
		_, _ = r.Log().DeleteOldSegments(w.now) // an error shows at the next append
		w.check(b)
	}
	r.Move(w.now, 500, nil)
	if log := r.Log(); w.faults > 0 && w.oneIn(12) {
		offset := log.LogStartOffset() + w.rng.Int64N(log.EndOffset()-log.LogStartOffset()+1)
		w.begin(b, func(context.Context) { w.read(b, offset, int8(w.rng.IntN(2))) })
	}
	w.check(b)
}

// mostAhead is how many milliseconds a timestamp may lie in the future.
const mostAhead = 40_000

// produce appends a batch. The producers 0 and 1 are transactional.
func (w *world) produce(r *replica.Replica, id kafka.ProducerID, ends bool) {
	log, o, origin, open := r.Log(), recordtest.Plain(), record.Client, false
	if id < 2 {
		o = recordtest.Sequenced(id, 0)
		o.Transactional = true
	}
	for _, p := range log.Producers() {
		if p.ProducerID == id {
			o.BaseSequence, open = p.LastSequence+1, p.CurrentTxnFirstOffset >= 0
		}
	}
	ms := w.now.UnixMilli()
	if w.oneIn(30) {
		ms += w.rng.Int64N(mostAhead)
	}
	b := &batch{Batch: recordtest.Batch(w.t, o, ms, []string{w.newID().String(), "b", "c"}[:1+w.rng.IntN(3)]...), before: w.last(log)}
	if b.before == nil && log.EndOffset() > log.LogStartOffset() { // its epochs aren't restored yet
		return
	}
	// In the end, a follower may know of a transaction that has begun below the leader's start.
	if m := (record.Marker{Type: record.Commit}); ends && (open || w.faults == 0 && id < 2) {
		if b.aborts = w.oneIn(2); b.aborts {
			m.Type = record.Abort
		}
		b.Batch, origin = record.MarkerBatch(0, kafka.NoLeaderEpoch, ms, id, 0, m), record.Coordinator
	}
	v := recordtest.Validate(w.t, slices.Clone(b.Batch), log.Config().Validation(r.Partition(), origin, w.now))
	defer v.Release()
	_, epoch := r.Leads()
	b.SetBaseOffset(log.EndOffset())
	b.SetPartitionLeaderEpoch(epoch)
	w.batches[kafka.OffsetAndEpoch{Offset: b.LastOffset(), Epoch: epoch}] = b // a failed append may reach the disk
	_, _ = r.Append(w.now, v, replica.AppendOptions{Acks: 1, Origin: origin, Since: -1}, nil)
}

// events returns the faults and the operator's actions.
func (w *world) events() []func(*broker) {
	either := func(key string, values ...int) func(*broker) {
		return func(*broker) { w.set(key, values[w.rng.IntN(len(values))]) }
	}
	return []func(*broker){
		w.elect, w.elect, w.elect, w.restart, w.restart,
		func(b *broker) { b.doom(300) },
		either("retention.ms", -1, 8_000, 20_000), either("retention.bytes", -1, 2500, 6000), either("local.retention.bytes", -1, 0, 600, 2000),
		func(*broker) {
			if off := remote.ModeOf(w.image, "t") != storage.TierOn; off || w.oneIn(3) {
				w.set("remote.storage.enable", off)
				w.late = append(w.late, func() { w.set("remote.storage.enable", true) })
			}
		},
		func(*broker) { w.catalog = append(w.catalog, []byte("junk")) },
		func(b *broker) {
			if r := b.replica(); r != nil {
				before, acks := w.rng.Int64N(r.HighWatermark()+1), new(replica.Acks)
				acks.Reset(1, func() {})
				if _, err := r.DeleteRecords(w.now, before, acks.Add()); err == nil {
					w.expired = max(w.expired, before)
				}
				w.check(b)
			}
		},
		func(b *broker) {
			if r := b.replica(); r != nil {
				_ = b.set.AlterDir(w.now, r.Partition(), dirNames[w.rng.IntN(2)])
			}
		},
	}
}

func (w *world) elect(b *broker) {
	if p := w.state(); p.InISR(b.id) && w.mayLead(b.id) {
		w.change(b.id, p.ISR...)
	} else if w.unclean && b.process != nil {
		w.change(b.id, b.id)
	}
}

// restart stops a broker, which may lose files meanwhile.
func (w *world) restart(b *broker) {
	r := b.replica()
	if r == nil || b.doomed || !w.spares(b) {
		return
	}
	log := r.Log()
	clean := w.oneIn(2)
	// Only then does the log alone show the producers at its end.
	settled := clean && !w.unclean && log.LastStableOffset(log.HighWatermark()) > log.LocalStartOffset()
	b.stop(clean)
	entries, _ := b.disk.List(log.Path())
	loss := w.rng.IntN(6)
	w.log("b%d has loss %d", b.id, loss)
	for _, e := range entries {
		base, suffix, _ := logfile.ParseSegmentName(e.Name())
		if loss == 0 && !w.unclean && e.Name() == logfile.EpochsFile || loss == 1 && suffix == logfile.SnapshotSuffix && base > log.LocalStartOffset() ||
			loss == 3 && suffix == logfile.TxnIndexSuffix || loss == 4 && settled && (suffix == logfile.SnapshotSuffix || strings.HasSuffix(suffix, "index")) {
			must(b.disk.Remove(log.Path() + "/" + e.Name()))
		}
	}
	if loss == 2 {
		b.disk = newDisk()
	}
}

// until runs without faults until a condition holds.
func (w *world) until(what string, holds func() bool) {
	for i := 0; !holds(); i++ {
		require(i < 1500, "T8: never happens: %s", what)
		w.step()
	}
}

func (w *world) pass(d time.Duration) {
	end := w.now.Add(d)
	w.until("time passes", func() bool { return w.now.After(end) && len(w.jobs) == 0 })
}

func (w *world) leader() *broker { return w.brokers[w.state().Leader-1] }

// heal ends the faults. All work must then finish, and each replica must serve all records.
func (w *world) heal() {
	w.log("heal")
	for w.faults = 0; len(w.late) > 0; {
		w.arrive()
	}
	for _, b := range w.brokers {
		if b.doomed {
			b.stop(false)
		}
	}
	w.set("retention.ms", -1)
	w.set("retention.bytes", -1)
	w.until("all replicas are in sync", func() bool { return len(w.state().ISR) == 3 })
	if w.together {
		w.awaitRepairs()
	}
	w.set("local.retention.bytes", 0)
	w.pass(2 * time.Second)
	for id := range int64(3) {
		w.produce(w.leader().replica(), id, true)
	}
	end := w.leader().replica().Log().EndOffset()
	w.until("all records are only remote", func() bool {
		return !slices.ContainsFunc(w.brokers[:3], func(b *broker) bool { return b.replica() == nil || b.replica().Log().LocalStartOffset() < end })
	})
	w.until("all deletions are finished", func() bool {
		return !slices.ContainsFunc(w.listed.List(partition).Segments, func(s *tiered.Segment) bool {
			return s.State == tiered.DeleteStarted || s.State == tiered.CopyStarted && !w.unclean || s.Last < w.leader().replica().Log().LogStartOffset()
		})
	})
	w.pass(time.Second)
	reading := 3
	for _, b := range w.brokers[:3] {
		w.begin(b, func(context.Context) {
			for offset := b.replica().Log().LogStartOffset(); offset < end; w.wait() {
				offset = w.read(b, offset, 1)
			}
			if b == w.leader() {
				w.checkTimes(b)
			}
			reading--
		})
	}
	w.until("all records are read", func() bool { return reading == 0 })
}

// deleteTopic deletes the topic while its replicas are down. At first it is kept.
func (w *world) deleteTopic() {
	for _, b := range w.brokers[:3] {
		b.stop(true)
	}
	w.write(&schema.ConfigRecord{ResourceType: int8(metadata.ResourceBroker), Name: safeguard.KeepDeletedKey, Value: new("60000")})
	w.control(func(c *controller.Controller) []controller.Record {
		res, _ := c.Handle(controller.Context{Now: w.now}, &kmsg.DeleteTopicsRequest{Version: 6, Topics: []kmsg.DeleteTopicsRequestTopic{{TopicID: topicID}}})
		return res.Records
	})
	w.pass(time.Second)
	copies := w.brokers[0].set.Kept(kept.Query{}).Topics[0].Copies
	require(len(copies) > 0 && copies[0].Start <= w.expired, "T3: the kept log is %+v", copies)
	w.held = true
	w.until("the topic is erased", func() bool {
		w.control(func(c *controller.Controller) []controller.Record { return c.Tick(w.now.Add(time.Hour)).Records })
		return !kept.Has(w.image, topicID)
	})
	w.pass(time.Second)
	w.held = false
	w.until("all segments are deleted", func() bool { return len(w.listed.List(partition).Segments) == 0 })
	for id, o := range w.objects {
		require(o.late, "T8: the objects of %v stay", id)
	}
}

// loseCatalog replaces the catalogue with an empty one. That must not move a log start.
func (w *world) loseCatalog() {
	w.pass(0)
	w.catalog, w.catalogID, w.listed = nil, w.newID(), tiered.Catalog{}
	w.elect(w.brokers[w.rng.IntN(3)])
	w.pass(2 * time.Second)
	w.begin(w.leader(), func(context.Context) { w.read(w.leader(), w.expired, 0) })
	w.pass(0)
}

// forgetTopic recovers the quorum from a copy that lacks the topic.
func (w *world) forgetTopic() {
	w.pass(0)
	for _, b := range w.brokers[:3+w.rng.IntN(2)] {
		b.stop(true)
	}
	before := w.listed.List(partition)
	w.quorumEpoch += raft.RecoveryEpochStep
	w.write(&schema.RemoveTopicRecord{TopicID: topicID})
	w.pass(3 * time.Second)
	require(w.listed.List(partition) == before, "T4: the segments of a forgotten topic are deleted")
}

// forgetConfigs recovers the quorum from a copy in which the topic isn't tiered yet.
func (w *world) forgetConfigs() {
	r, b := w.leader().replica(), w.brokers[w.leader().id%3]
	start := r.Log().LogStartOffset()
	w.forgotConfigs = true
	w.set("remote.log.delete.on.disable", false)
	w.set("remote.storage.enable", false)
	w.pass(time.Second)
	w.produce(r, 2, false)
	b.stop(true)
	b.disk = newDisk()
	w.until("an empty replica catches up", func() bool { return len(w.state().ISR) == 3 })
	w.elect(b)
	w.pass(2 * time.Second)
	log := b.replica().Log()
	require(log.LogStartOffset() == start, "T3: a forgotten config has moved the log start")
	w.begin(b, func(context.Context) {
		for w.read(b, start, 0) == start {
			w.wait()
		}
	})
	w.pass(0)
	w.set("retention.ms", 1000)
	w.now = w.now.Add(time.Minute)
	w.until("all records expire", func() bool { return log.LogStartOffset() == log.EndOffset() })
}

// switchOffAndOn lets a sweep's deletions arrive after tiering is on again.
func (w *world) switchOffAndOn() {
	w.set("local.retention.bytes", -1)
	w.pass(time.Second)
	r := w.leader().replica()
	w.deleteRecords()
	for range 12 {
		w.produce(r, 2, false)
	}
	w.pass(3 * time.Second)
	w.slowDeletions = true
	w.set("remote.storage.enable", false)
	w.until("a deletion is on its way", func() bool { return len(w.late) > 0 })
	w.set("remote.storage.enable", true)
	w.set("local.retention.bytes", 0)
	w.until("all records are only remote", func() bool { return r.Log().Size() == 0 })
	for w.slowDeletions = false; len(w.late) > 0; {
		w.arrive()
	}
}

// loseStore checks that retention goes on without uploads.
func (w *world) loseStore() {
	w.storeDown = true
	r := w.leader().replica()
	w.produce(r, 2, false)
	w.set("retention.ms", 1000)
	w.now = w.now.Add(time.Minute)
	w.until("all records expire", func() bool { return r.Log().LogStartOffset() == r.Log().EndOffset() && r.Log().Size() == 0 })
}

// splitStore gives a follower another store. It must keep its records.
func (w *world) splitStore() {
	r, b := w.leader().replica(), w.brokers[w.leader().id%3]
	b.otherStore = true
	w.produce(r, 2, false)
	w.until("the leader drops the record", func() bool { return r.Log().Size() == 0 })
	w.pass(3 * time.Second)
	require(b.replica().Log().Size() > 0, "T2: b%d has dropped a record that its store lacks", b.id)
}

// deleteRecords deletes all committed records.
func (w *world) deleteRecords() {
	r := w.leader().replica()
	acks := new(replica.Acks)
	acks.Reset(1, func() {})
	w.expired = max(w.expired, r.HighWatermark())
	_, err := r.DeleteRecords(w.now, r.HighWatermark(), acks.Add())
	must(err)
	w.check(w.leader())
}

// reuseOffsets lets an unclean leader upload offsets that its predecessor, which still runs, has
// deleted.
func (w *world) reuseOffsets() {
	old, next := w.leader(), w.brokers[w.leader().id%3]
	next.cutOff = true
	w.change(old.id, old.id)
	w.pass(time.Second)
	for range 5 {
		w.produce(old.replica(), 2, false)
	}
	w.pass(time.Second)
	w.deleteRecords()
	old.cutOff, next.cutOff = true, false
	w.change(next.id, next.id)
	next.update()
	w.produce(next.replica(), 2, false)
	w.pass(3 * time.Second)
}
