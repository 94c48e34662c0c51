package replica

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/loss"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/partition/replication"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/vfs"
)

func (w *world) wantLosses(name, want string) {
	w.t.Helper()
	var texts []string
	for _, l := range w.set.Losses() {
		texts = append(texts, fmt.Sprint(l.Cause, " ", l.Offsets()))
	}
	if got := strings.Join(texts, ", "); got != want {
		w.t.Errorf("%s: the losses are %q, want %q", name, got, want)
	}
}

// loseEnd commits three synced records, and opens the directory after a crash that has taken them.
func (w *world) loseEnd(wholeDirectory bool, others ...int32) {
	w.t.Helper()
	r := w.led(others...)
	appendTo(w.t, r, 1, batch(w.t, 3, 0, -1, 0))
	l := r.Log()
	must.Succeed(w.t, errors.Join(l.Flush(3), w.dir.Checkpoints().WriteRecoveryPoints()))
	w.fsys = w.fsys.Crash(rand.New(rand.NewPCG(1, 1)))
	if wholeDirectory {
		must.Succeed(w.t, w.fsys.RemoveAll(l.Path()))
	} else {
		must.Succeed(w.t, vfs.WriteFileAtomic(w.fsys, l.Path(), logfile.SegmentName(0, logfile.LogSuffix), nil))
	}
	w.open()
	w.dir.Loaded()
}

func (w *world) start(records ...schema.Record) {
	w.t.Helper()
	w.replay(records...)
	image, _ := w.delta.Apply()
	w.set.Start(t0, image)
}

func register(id int32, fenced bool) schema.Record {
	return &schema.RegisterBrokerRecord{BrokerID: id, BrokerEpoch: 1, Fenced: fenced}
}

func TestOnlyReplicaReportsItsLostEnd(t *testing.T) {
	for _, wholeDirectory := range []bool{false, true} {
		w := newWorld(t)
		w.loseEnd(wholeDirectory)
		w.start()
		w.restart()
		w.start()
		w.wantLosses("after another start", "synced-end 0-2")
	}
}

func TestLostEndNamesWhatWasSetAside(t *testing.T) {
	w := newWorld(t)
	w.loseEnd(false)
	name := logfile.SegmentName(1, logfile.LogSuffix+logfile.AsideSuffix)
	must.Succeed(t, vfs.WriteFileAtomic(w.fsys, "/d/a-0", name, nil))
	w.start()
	if all := w.set.Losses(); len(all) != 1 || fmt.Sprint(all[0].Files) != "[/d/a-0/"+name+"]" {
		t.Errorf("the losses are %+v", all)
	}
}

func TestLostEndAfterElection(t *testing.T) {
	f := func(name string, dir kafka.DirectoryID, otherIsAway bool, isr []int32, leader int32, want string) {
		t.Helper()
		w := newWorld(t)
		w.loseEnd(false, 2)
		w.start(register(self, false), register(2, otherIsAway), change(1, 0, func(c *schema.PartitionChangeRecord) {
			c.Leader, c.ISR, c.Directories = -1, isr, []kafka.DirectoryID{dir, kafka.DirUnassigned}
		}))
		w.wantLosses(name+", before the election", "")
		w.apply(change(1, 0, func(c *schema.PartitionChangeRecord) { c.Leader, c.ISR = leader, []int32{leader} }))
		w.apply(change(1, 0, func(c *schema.PartitionChangeRecord) { c.ISR = []int32{self, 2} }))
		w.set.Review(t0)
		if w.get("a", 0).Log().Incomplete() {
			t.Errorf("%s: the replica still waits", name)
		}
		w.wantLosses(name, want)
	}
	barred := extension.IncompleteDir(3)
	f("it leads once all copies are compared", barred, false, []int32{self}, self, "synced-end 0-2")
	f("another leads once all copies are compared", barred, false, []int32{self}, 2, "synced-end 0-2")
	f("it leads after its wait", extension.RankedDir, true, []int32{self}, self, "synced-end 0-2")
	f("an operator elects it", barred, true, []int32{self}, self, "")
	f("a clean election shows that its end wasn't committed", barred, false, []int32{2}, 2, "")
}

func TestTruncationAsLoss(t *testing.T) {
	f := func(name string, durable, committed bool, before func(*schema.PartitionChangeRecord), want string) {
		t.Helper()
		w := newWorld(t)
		r := w.led(2)
		for range 5 {
			appendTo(t, r, -1, batch(t, 1, t0.UnixMilli(), -1, 0))
		}
		if committed {
			_, err := w.fetch(r, 2, 5)
			must.Succeed(t, err)
		}
		c := *r.Log().Config()
		c.Durable = durable
		r.Log().SetConfig(c)
		w.apply(change(1, 0, func(c *schema.PartitionChangeRecord) { c.Leader = -1; before(c) }))
		w.apply(change(1, 0, func(c *schema.PartitionChangeRecord) { c.Leader, c.ISR = 2, []int32{2} }))
		at, _ := r.Position()
		_, err := r.TruncateDiverging(t0, at, replication.EpochEnd{Epoch: at.LastEpoch, End: 2})
		must.Succeed(t, err)
		w.wantLosses(name, want)
		for _, l := range w.set.Losses() {
			if _, err := w.fsys.Stat(l.Files[0]); err != nil || !strings.HasSuffix(l.Files[0], storage.DivergedSuffix) {
				t.Errorf("%s: the entry names %v: %v", name, l.Files, err)
			}
		}
	}
	clean := func(*schema.PartitionChangeRecord) {}
	forced := func(c *schema.PartitionChangeRecord) { c.ISR = []int32{self} }
	lastKnown := func(c *schema.PartitionChangeRecord) { c.ISR, c.LastKnownELR = []int32{}, []int32{2} }
	f("an ordinary change of leader", false, false, clean, "")
	f("a leader that looks whole", true, true, clean, "truncated 2-4")
	f("an operator's election", false, true, forced, "")
	f("the last leader of an unsynced topic returns", false, false, lastKnown, "truncated 2-4")
	f("the last leader of a durable topic returns", true, false, lastKnown, "")
}

// The metadata log is no topic, so it must not be taken for a deleted one.
func TestLostMetadataDoesNotExpire(t *testing.T) {
	w := newWorld(t)
	w.start(register(self, false))
	w.dir.Losses().Record(loss.Loss{Topic: kafka.ClusterMetadataTopic, First: 7, Last: 7, Cause: loss.TornMetadata})
	must.Succeed(t, w.set.ExpireLosses(w.dir.Dir))
	w.wantLosses("after the expiry", "torn-metadata 7-7")
}

func TestLossOutlastsItsReplica(t *testing.T) {
	w := newWorld(t)
	w.loseEnd(false)
	w.start(register(self, false))
	w.apply(change(1, 0, func(c *schema.PartitionChangeRecord) {
		c.Leader, c.Replicas, c.ISR, c.Directories = 2, []int32{2}, []int32{2}, []kafka.DirectoryID{kafka.DirUnassigned}
	}))
	must.Succeed(t, w.set.ExpireLosses(w.dir.Dir))
	w.wantLosses("after a reassignment", "synced-end 0-2")
	w.apply(&schema.RemoveTopicRecord{TopicID: w.set.Losses()[0].TopicID})
	must.Succeed(t, w.set.ExpireLosses(w.dir.Dir))
	w.wantLosses("after the topic's deletion", "")
}

func TestLossNamesItsFileAfterTheReplicaHasLeft(t *testing.T) {
	f := func(name string, leave func(*world)) {
		t.Helper()
		w := newWorld(t)
		w.loseEnd(false)
		must.Succeed(t, vfs.WriteFileAtomic(w.fsys, "/d/a-0", logfile.SegmentName(1, logfile.LogSuffix+logfile.AsideSuffix), nil))
		w.start()
		leave(w)
		for range 2 {
			file := w.dir.Losses().All()[0].Files[0]
			if _, err := w.fsys.ReadFile(file, 1); err != nil || !strings.Contains(file, logfile.StrayDirSuffix) {
				t.Errorf("%s: the loss names %s: %v", name, file, err)
			}
			w.restart()
		}
	}
	tp := kafka.TopicPartition{Topic: "a"}
	f("a move", func(w *world) { w.set.dirs.DeleteMoved(w.set.dirs.All()[0], w.dir.Log(tp)) })
	f("a stray log", func(w *world) {
		w.set.dirs.MarkStray("partition", w.set.dirs.All()[0], w.dir.Log(tp), errors.New("test"))
	})
}
