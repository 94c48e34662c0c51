package tiersim

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/partition/scrub"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/sim/diskfault"
)

// TestTogether adds damage, full disks and racks to the faults of TestModel. The brokers run the
// scrub and the repair, and report their directories to a real controller.
func TestTogether(t *testing.T) {
	sweep(t, 10, runTogether, "rotted", "lost a segment", "repaired damaged records; check the disk", "repaired from the store",
		"refused for lack of space", "deleted early for lack of space", "required two racks", "skipped records that are in remote storage")
}

// TestRareSeeds repeats runs that have found faults.
func TestRareSeeds(t *testing.T) {
	if err := run(t, 3464); err != nil {
		t.Errorf("a log without its epochs moves while tiering is off: %v", err)
	}
	for name, seed := range map[string]uint64{"marker rots, and its index is lost": 561, "producer id rots": 894, "move fails after a quick repair": 1279} {
		if err := runTogether(t, seed); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func runTogether(t *testing.T, seed uint64) error {
	return newWorld(t, seed, true).run(func(w *world) {
		var more []func(*broker)
		if !w.oneIn(4) { // broker 1 keeps a good copy, so it must stay in the ISR
			w.unclean, more = false, append(more, w.rot, w.rot, w.loseSegment, w.loseSegment)
		}
		if w.oneIn(2) {
			more = append(more, w.fill)
		}
		if w.oneIn(2) {
			more = append(more, func(*broker) { w.requireRacks([]string{"1", "2"}[w.rng.IntN(2)]) })
		}
		w.storm(more...)
		w.requireRacks("1")
		if w.heal(); w.oneIn(4) {
			w.damageAllCopies()
		}
	})
}

func (w *world) requireRacks(n string) {
	if w.log("require %s racks", n); n == "2" {
		events["required two racks"]++
	}
	w.write(&schema.ConfigRecord{ResourceType: int8(metadata.ResourceBroker), Name: safeguard.MinRacksKey, Value: &n})
}

// fill fills a disk for some seconds.
func (w *world) fill(b *broker) {
	w.log("b%d: the disk fills up", b.id)
	diskfault.Fill(b.disk, w.rng.Int64N(diskfault.Reserve*5/4))
	b.fullUntil = w.now.Add(time.Duration(w.rng.IntN(8000)) * time.Millisecond)
}

// victim returns a synced and intact segment that ends at or below an offset.
func (w *world) victim(b *broker, below kafka.Offset) (_ diskfault.Segment, ok bool) {
	log := b.replica().Log()
	must(log.Flush(log.EndOffset()))
	must(log.Dir().Checkpoints().WriteRecoveryPoints())
	all, err := diskfault.Segments(b.disk, log.Path())
	must(err)
	all = slices.DeleteFunc(all, func(s diskfault.Segment) bool {
		return s.Damaged || s.Batches == nil || min(s.End, log.EndOffset()) > below
	})
	if len(all) == 0 {
		return diskfault.Segment{}, false
	}
	b.damaged = true
	b.dateSegments(log.Path())
	return all[w.rng.IntN(len(all))], true
}

// dateSegments gives the files a time, which vfs.Mem doesn't. Retention takes the age of a damaged
// segment from it, so it must not be before that of any record.
func (b *broker) dateSegments(dir string) {
	entries, err := b.disk.List(dir)
	must(err)
	for _, e := range entries {
		must(b.disk.SetModTime(dir+"/"+e.Name(), b.w.now.Add(mostAhead*time.Millisecond)))
	}
}

// awaitRepairs checks that all replicas become whole, before local retention removes the evidence.
func (w *world) awaitRepairs() {
	w.until("all replicas are whole", func() bool {
		return len(w.state().ISR) == 3 && !slices.ContainsFunc(w.brokers[:3], func(b *broker) bool {
			if b.replica() == nil || b.replica().Log().Damage() != nil || !w.mayLead(b.id) {
				return true
			}
			all, err := diskfault.Segments(b.disk, b.replica().Log().Path())
			return err != nil || slices.ContainsFunc(all, func(s diskfault.Segment) bool { return s.Damaged })
		})
	})
}

func (w *world) mayDamage(b *broker) bool {
	return b.id != 1 && !b.doomed && b.replica() != nil && b.replica().Log().Err() == nil
}

func (w *world) rot(b *broker) {
	if w.mayDamage(b) {
		w.rotBelow(b, b.replica().HighWatermark())
	}
}

func (w *world) rotBelow(b *broker, offset kafka.Offset) {
	if s, ok := w.victim(b, offset); ok {
		i := w.rng.IntN(len(s.Batches))
		w.log("b%d: FAULT: offset %d rots in %s", b.id, s.Batches[i].BaseOffset(), s.Name)
		must(s.Rot(w.rng, i))
		events["rotted"]++
	}
}

// loseSegment stops a broker, and removes or truncates one of its segments.
func (w *world) loseSegment(b *broker) {
	if !w.mayDamage(b) {
		return
	}
	if s, ok := w.victim(b, b.replica().HighWatermark()); ok {
		b.stop(true)
		what, err := s.Lose(w.rng)
		must(err)
		w.log("b%d: FAULT: %s", b.id, what)
		events["lost a segment"]++
	}
}

// damageAllCopies leaves the only good copy of a batch in the store.
func (w *world) damageAllCopies() {
	w.set("local.retention.bytes", -1)
	w.pass(time.Second)
	r := w.leader().replica()
	first := r.Log().EndOffset()
	for range 12 {
		w.produce(r, 2, false)
	}
	w.until("the upload", func() bool { return r.Log().Tier().Uploaded() > first && r.HighWatermark() == r.Log().EndOffset() })
	oldest := func(b *broker) diskfault.Segment {
		all, err := diskfault.Segments(b.disk, b.replica().Log().Path())
		must(err)
		return all[0]
	}
	for _, b := range w.brokers[:3] {
		b.damaged = true
		must(oldest(b).Rot(w.rng, 0))
	}
	w.until("the repair from the store", func() bool {
		return !slices.ContainsFunc(w.brokers[:3], func(b *broker) bool { return oldest(b).Damaged })
	})
	for _, b := range w.brokers[:3] {
		require(w.known(oldest(b).Batches[0]).BaseOffset() == first, "T5: b%d has given up offset %d", b.id, first)
	}
	events["repaired from the store"]++
}

// upkeep is the part of a process that package storageloop would run.
type upkeep struct {
	checkers  []*scrub.Checker
	repairer  *scrub.Repairer
	scrubbing bool
	scrubAt   time.Time
}

func (b *broker) startScrub() {
	w := b.w
	o := &scrub.Options{
		ID: b.id, Replicas: b.set, Log: findings{b}, Stats: new(scrub.Stats), Interval: 5 * time.Second, BytesPerSecond: 1 << 30,
		Now: func() time.Time { return w.now },
		Sleep: func(time.Duration) error {
			if w.oneIn(8) {
				w.wait()
			}
			return nil
		},
		Ask: func(to kafka.BrokerID, req kmsg.Request) (kmsg.Response, error) {
			w.wait()
			return w.brokers[to-1].ask(req)
		},
	}
	for _, d := range b.set.Dirs() {
		b.checkers = append(b.checkers, scrub.NewChecker(o, d.Dir))
	}
	b.repairer = scrub.NewRepairer(o)
}

// tend checks the free space, and runs the scrub and the repair about once a second.
func (b *broker) tend() {
	w := b.w
	if w.now.After(b.fullUntil) || w.faults == 0 {
		b.disk.SetCapacity(0)
	}
	for _, d := range b.set.Dirs() {
		if was := d.Space().Usage(); d.Space().Check().Resumes > was.Resumes {
			events["refused for lack of space"] += int(was.Refused)
			b.set.SpaceFreed(w.now)
		}
	}
	if b.scrubbing || w.now.Before(b.scrubAt) {
		return
	}
	b.scrubbing = true
	w.begin(b, func(context.Context) {
		for _, c := range b.checkers {
			for c.Step() == 0 {
			}
		}
		b.repairer.Step()
		b.scrubbing, b.scrubAt = false, w.now.Add(scrub.Tick)
	})
}

// findings is the logger of the scrub. Only damage may make it warn.
type findings struct{ *broker }

func (findings) Debug(string, ...any) {}

func (f findings) Info(msg string, args ...any) { f.note(msg, args...) }

func (f findings) Error(msg string, args ...any) { f.Warn(msg, args...) }

func (f findings) Warn(msg string, args ...any) {
	f.note(msg, args...)
	require(f.damaged || f.doomed, "T6: b%d has no damage, but logs: %s %v", f.id, msg, args)
}

// assign lets the controller record the directory of the replica.
func (b *broker) assign(dir kafka.DirectoryID) {
	b.w.control(func(c *controller.Controller) []controller.Record {
		res, _ := c.Handle(controller.Context{Now: b.w.now}, &kmsg.AssignReplicasToDirsRequest{BrokerID: int32(b.id), BrokerEpoch: 200,
			Directories: []kmsg.AssignReplicasToDirsRequestDirectory{{ID: dir, Topics: []kmsg.AssignReplicasToDirsRequestDirectoryTopic{{
				TopicID: topicID, Partitions: make([]kmsg.AssignReplicasToDirsRequestDirectoryTopicPartition, 1),
			}}}}})
		return res.Records
	})
	b.w.log("b%d reports %v: leader %d, ISR %v", b.id, dir, b.w.state().Leader, b.w.state().ISR)
}

// mayLead reports whether a replica isn't reported as lost or incomplete.
func (w *world) mayLead(id kafka.BrokerID) bool {
	p := w.state()
	return !w.together || w.image.Broker(id).HasDirectory(p.Directory(id))
}
