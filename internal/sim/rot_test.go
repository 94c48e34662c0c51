package sim

import (
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit/mutant"
)

// rotted damages segments under the other faults. It leaves out those that destroy a copy, because
// that may be the last good one, and the clients whose checks need every batch.
func rotted(w *World) (*RaftCluster, error) {
	return operated(func(c *RaftConfig, d *DataConfig) {
		rot(c, d)
		drawHardships(w, c, d)
		// With few segments and much rot, both faults would often meet in one, which ends a run.
		d.Operations.RotIndexEvery *= 6
	})(w)
}

func rot(c *RaftConfig, d *DataConfig) {
	c.PowerCut, c.RestoreEvery = true, 0
	d.TxnProducers, d.Reader, d.SegmentBytes = 0, false, min(d.SegmentBytes, 6000)
	o := &d.Operations
	// If all replicas are needed to commit, no source may count its records as committed.
	d.MinISR, o.MinISR = min(d.MinISR, 2), false
	o.Synced, o.WipeEvery, o.ReassignEvery, o.Retention, o.RotEvery = true, 0, 0, false, 300*time.Millisecond
	o.SlowEvery = 5 * time.Second
}

// TestRot flips bits and zeroes blocks in segments. No committed record should be lost or changed,
// and all replicas should end up whole.
func TestRot(t *testing.T) {
	sweep(t, 10, rotted, blackedOut, replayed,
		"segment bits flipped", "header bits flipped", "blocks zeroed", "active segments rotted", "late scrubs",
		"ranges repaired", "damaged replicas handed over", "damaged logs opened",
		"header indexes rotted", "header indexes lost", "fetches from damaged replicas", "plain reads refused")
}

// crowded fills disks under the other faults, in half of the runs together with damage.
func crowded(w *World) (*RaftCluster, error) {
	damaged := w.Rand("crowded").IntN(2) == 0
	return operated(func(c *RaftConfig, d *DataConfig) {
		if damaged {
			rot(c, d)
		}
		c.Storage, c.RestoreEvery, d.Operations.WipeEvery, d.Operations.FillEvery = true, 0, 0, 2*time.Second
	})(w)
}

// TestFullDisksAndRot fills and frees disks. No committed record should be lost, no node should
// end, and all work should go on afterwards.
func TestFullDisksAndRot(t *testing.T) {
	sweep(t, 10, crowded, "full directories resumed", "directories resumed after refusals", "writes waited for space")
}

// TestMetadataRot flips bits in the metadata log while its scrub replaces what it finds.
func TestMetadataRot(t *testing.T) {
	sweep(t, 10, quorum(scrubbing), "bits flipped", "snapshots for repairs")
}

func scrubbing(c *RaftConfig) {
	rotting(c)
	c.ScrubEvery = 200 * time.Millisecond
}

// rotMutants break rules of reads and of the repair. Package scrub has those about which batches a
// repair takes.
var rotMutants = []mutantOf[simulation]{
	{"ReadUnchecked", "a read checks its batches", []mutant.Edit{
		{"log/storage/read.go", `s.seg.Check(s.f, s.by, s.pos, s.checked, to)`, `to, nil`},
	}, rotted},
	{"ReadIgnoresHeaderIndex", "a read compares offsets and epochs with the header index", []mutant.Edit{
		{"log/segment/check.go", `judge, err := s.NewJudge(from, w)`, `judge := s.JudgeWithoutIndex(w)`},
	}, withScrub((*disaster).moveInGap)},
	{"CheckOnlyOnce", "the scrub repeats", []mutant.Edit{
		{"partition/scrub/checker.go", `age >= 0 && age < c.o.Interval {`, `!p.Began.IsZero() { return time.Hour } else if false {`},
	}, rotted},
	{"AskOnlyOneReplica", "a repair asks all other replicas", []mutant.Edit{
		{"partition/scrub/fetch.go", `&& !slices.Contains(r.Others, id) {`, `&& r.Others == nil {`},
	}, rotted},
	{"SkipWithoutOperator", "a range is only dropped if it is lost, and on request", []mutant.Edit{
		{"partition/repair/plan.go", `p = Plan{Verdict: Wait, Holders: q.held.holders, Why: err}`, `p = Plan{Verdict: Patch, Fill: nothing}`},
	}, rotted},
}
