package scrub

import (
	"bytes"
	"errors"
	"flag"
	"maps"
	"math/bits"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/testkit/effort"
	"github.com/highwater/highwater/internal/testkit/fixture"
	"github.com/highwater/highwater/internal/testkit/mutant"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

var seedsFlag = flag.Uint64("seeds", effort.Seeds[uint64](40), "how many seeds each model runs")

// models are random histories in which every record keeps a good copy. Each returns its failure.
var models = map[string]func(testing.TB, uint64) error{
	"plain": plainModel, "compacted": compactedModel, "compacted bits": compactedBitsModel, "bad source": badSourceModel,
	"compacted bad source": compactedBadSourceModel, "moved": movedModel, "start": startModel, "truncation": truncationModel, "missing": missingModel,
	"lost file": lostFileModel, "wrong list": wrongListModel,
}

// scripts are fixed histories. The seed only chooses among a few variants.
var scripts = map[string]func(testing.TB, uint64) error{
	"digest": digestModel, "long gap": longGapModel, "list alone": listAloneModel, "moved in gap": movedInGapModel, "lagging": laggingModel, "truncated in missing": truncatedInMissingModel,
	"moved and corrupt": movedAndCorruptModel, "hidden marker": hiddenMarkerModel,
	"lost at start": lostAtStartModel, "unlinked": unlinkedModel, "removed active": removedActiveModel, "missing marker": missingMarkerModel,
	"copy": copyModel, "copy limits": copyLimitsModel, "abort above cut": abortAboveCutModel, "stale cleaner": staleCleanerModel, "begin again": beginAgainModel,
	"follower learns": followerLearnsModel, "unexplained gap": unexplainedGapModel, "moved across border": movedAcrossBorderModel,
	"raised in tail": raisedInTailModel, "moved before copy": movedBeforeCopyModel, "power cuts in a clean": cleanPowerCuts,
}

func TestScripts(t *testing.T) {
	for name, script := range scripts {
		for seed := range uint64(4) {
			if err := script(t, seed); err != nil {
				t.Errorf("%s, seed %d: %v", name, seed, err)
			}
		}
	}
}

func TestModels(t *testing.T) {
	for name, model := range models {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for seed := range *seedsFlag {
				if err := model(t, seed+1); err != nil {
					t.Fatalf("seed %d: %v", seed+1, err)
				}
			}
		})
	}
}

// spoil damages one of the batches, and with zeros up to three after it. It spares the first bytes.
func (n *node) spoil(batches []stored, spare int) {
	b := batches[n.rng.IntN(len(batches))]
	switch n.rng.IntN(3) {
	case 0:
		n.zero(b, spare+n.rng.IntN(len(b.Batch)-spare), 1+n.rng.IntN(200))
	case 1:
		n.flip(b, spare+n.rng.IntN(record.HeaderSize/2-spare), n.rng.IntN(8))
	default:
		n.flip(b, spare+n.rng.IntN(len(b.Batch)-spare), n.rng.IntN(8))
	}
}

// plainModel damages each replica in another place, often in the same segment.
func plainModel(t testing.TB, seed uint64) error {
	w := newWorld(t, seed, false)
	return w.try(func() {
		for range 2 {
			w.write(60)
			from := len(w.history) - 60
			for i, n := range w.nodes {
				n.spoil(n.batches()[from+20*i+8:][:12], 0)
			}
			w.settle()
			for _, n := range w.nodes {
				n.verify()
			}
		}
	})
}

// compactedWorld returns a world in which the replicas are compacted to different offsets.
func compactedWorld(t testing.TB, seed uint64) *world {
	w := newWorld(t, seed, true)
	for range 6 {
		w.write(30)
		for _, n := range w.nodes {
			if w.rng.IntN(5) < int(seed+uint64(n.id))%3*2 {
				n.clean()
			}
		}
	}
	return w
}

// compactedModel damages one replica, whose source may be compacted while it is read. Further
// cleans should then leave the right values.
func compactedModel(t testing.TB, seed uint64) error {
	w := compactedWorld(t, seed)
	return w.try(func() {
		n, fetches := w.nodes[0], 1+w.rng.IntN(30)
		n.spoil(n.batches(), 8) // in a gap, another base offset can't be noticed
		w.asked = func(source *node) error {
			patching := len(n.files(func(name string) bool { return strings.HasSuffix(name, ".cleaned") })) > 0
			copying := n.repairer.copier.current != nil && n.log() != nil
			if !patching && !copying {
				return nil
			}
			fetches--
			if fetches == 0 { // the second clean removes tombstones, if there are new segments
				source.clean()
				w.write(80)
				source.clean()
			}
			return nil
		}
		w.settle()
		n.allowCopy()
		n.verify()
		n.crash()
		for range 3 {
			w.write(20)
			n.clean()
			n.verify()
		}
	})
}

// compactedBitsModel flips a bit in each replica, in a part that none has compacted.
func compactedBitsModel(t testing.TB, seed uint64) error {
	w := compactedWorld(t, seed)
	return w.try(func() {
		w.write(60)
		for i, n := range w.nodes {
			all := n.batches()
			n.spoil(all[len(all)-60+20*i+8:][:8], 8)
		}
		w.settle()
		for _, n := range w.nodes {
			n.verify()
		}
	})
}

// badSourceModel lets the first source have damage that it doesn't know of, or another history.
func badSourceModel(t testing.TB, seed uint64) error {
	w := newWorld(t, seed, false)
	return w.try(func() {
		w.write(40)
		n, source, i := w.nodes[0], w.nodes[1], 5+w.rng.IntN(30)
		w.setISR(2, 1)
		if seed%2 == 0 {
			n.purge(true) // without digests
		}
		n.flip(n.batches()[i], 30, 0)
		switch theirs := source.batches(); w.rng.IntN(3) {
		case 0:
			source.sendsDamage = seed%4 < 2
			if !source.sendsDamage {
				source.spoil(theirs[i-1:][:2], 0)
			}
		case 1:
			source.flip(theirs[i-1-w.rng.IntN(2)], 7, w.rng.IntN(3))
		default:
			w.must(source.log().TruncateTo(theirs[i].BaseOffset(), w.now))
			for _, b := range theirs[i:] {
				b.SetPartitionLeaderEpoch(w.epoch + 1)
				b.SetMaxTimestamp(record.CreateTime, 1)
				source.append(b.Batch)
			}
		}
		n.check()
		n.repairer.Step()
		n.verify()
	})
}

// compactedBadSourceModel lets the first source of a compacted log have unknown damage.
func compactedBadSourceModel(t testing.TB, seed uint64) error {
	w := compactedWorld(t, seed)
	return w.try(func() {
		n, source := w.nodes[0], w.nodes[1]
		w.setISR(2, 1)
		n.zero(n.batches()[0], 0, 100)
		theirs := source.batches()
		if seed%2 == 0 {
			source.spoil(theirs, 8)
		} else {
			source.flip(theirs[w.rng.IntN(len(theirs))], 0, w.rng.IntN(8))
		}
		n.check()
		n.repairer.Step()
		n.allowCopy()
		n.verify()
	})
}

// movedModel raises the offset of a batch a little. Only that batch should count as damaged.
func movedModel(t testing.TB, seed uint64) error {
	w := newWorld(t, seed, seed%2 == 0)
	return w.try(func() {
		w.write(30)
		n := w.nodes[0]
		n.mayForgetHeaders(seed)
		b := n.batches()[1+w.rng.IntN(8)]
		n.flip(b, 7, bits.TrailingZeros64(^uint64(b.BaseOffset())))
		n.check()
		if d := n.log().Damage(); len(d) != 1 || d[0].First != b.BaseOffset() || d[0].End != b.NextOffset() {
			w.failf("found %+v, want the offsets %d to %d", d, b.BaseOffset(), b.LastOffset())
		}
		w.settle()
		n.verify()
	})
}

// truncationModel truncates a damaged log, and copies its end again, as a follower does.
func truncationModel(t testing.TB, seed uint64) error {
	w := newWorld(t, seed, false)
	return w.try(func() {
		w.write(60)
		n, cut := w.nodes[0], 50+w.rng.IntN(10)
		all := n.batches()
		if seed%2 == 0 {
			n.spoil(all[cut-12:], 0)
			n.check()
		} else { // without the check, only a broken header is noticed
			n.zero(all[min(cut-12+w.rng.IntN(14), len(all)-1)], 0, 40)
		}
		// patiently repeats a call for as long as it waits for the repair.
		patiently := func(call func() error) {
			err := call()
			for i := 0; i < 3 && errors.Is(err, kerr.KafkaStorageError); i++ {
				if seed%3 == 0 && n.log().EndOffset() < w.end() {
					n.restart()
					w.settle()
				}
				n.now = n.now.Add(maxPause)
				n.repairer.Step()
				err = call()
			}
			w.must(err)
		}
		patiently(func() error { return n.log().TruncateTo(all[cut].BaseOffset(), w.now) })
		for _, b := range w.history[cut:] {
			patiently(func() error { return n.tryAppend(b) })
		}
		w.settle()
		n.verify()
		if got, want := n.log().Producers(), w.nodes[1].log().Producers(); !slices.Equal(got, want) {
			w.failf("the producers are %+v, want %+v", got, want)
		}
	})
}

// rareTruncations are seeds of truncationModel that the default number doesn't reach. Each proves
// in TestMutants that it still meets its situation.
var rareTruncations = []mutant.Mutant{
	{Seed: 120, Name: "ReplayBeyondEnd", Rule: "a start restores no producer from a batch whose offset lies beyond the log's end", Edits: []mutant.Edit{
		{"log/segment/read.go", `if ok && (h.LastOffset() < next ||`, `if false && (h.LastOffset() < next ||`},
		{"log/segment/read.go", `base > max(next, from); afterGap {`, `false; afterGap {`},
	}},
	{Seed: 630, Name: "ReplayChangedProducer", Rule: "a start restores no producer from a batch with a changed producer id", Edits: []mutant.Edit{
		{"log/segment/read.go", `h.Control() || !ps.Get(h.ProducerID()).Expects(h)`, `h.Control()`},
	}},
	{Seed: 1644, Name: "TrustCleanEnd", Rule: "a clean start without a snapshot notices a raised offset in the last batch", Edits: []mutant.Edit{
		{"log/storage/recover.go", `if end > named && end != l.recoveryPoint &&`, `if false &&`},
	}},
	{Seed: 13056, Name: "ReplayZeros", Rule: "zeros don't make a marker look like an old message", Edits: []mutant.Edit{
		{"log/segment/read.go", ` && h.Magic() >= 2 { // zeros`, ` { // zeros`},
	}},
	{Seed: 497, Name: "TruncateAtDamagedStart", Rule: "a truncation at the damaged first batch of a segment waits for the check", Edits: []mutant.Edit{
		{"log/storage/truncate_damaged.go", `if offset < s.Base ||`, `if offset <= s.Base ||`},
	}},
}

func TestRareTruncations(t *testing.T) {
	for _, m := range rareTruncations {
		if err := truncationModel(t, m.Seed); err != nil {
			t.Errorf("seed %d, for the rule that %s: %v", m.Seed, m.Rule, err)
		}
	}
}

// startModel damages the end of a log, where recovery reads it.
func startModel(t testing.TB, seed uint64) error {
	w := newWorld(t, seed, false)
	return w.try(func() {
		w.write(60)
		n := w.nodes[2]
		all := n.batches()
		if seed%4 == 0 {
			last := all[len(all)-1]
			n.mayForgetHeaders(seed / 4)
			n.flip(last, 5+w.rng.IntN(3), w.rng.IntN(8))
		} else {
			n.spoil(all[len(all)-4:], 16)
		}
		n.crash()
		if l := n.log(); l != nil && l.EndOffset() < w.end() {
			n.copyTornTail(all)
		}
		w.settle()
		n.verify()
	})
}

// copyTornTail does what a follower does after its start has truncated a torn tail. That must have
// had none of the intact batches.
func (n *node) copyTornTail(intact []stored) {
	kept := slices.Concat(slices.Collect(maps.Values(n.files(isAside)))...)
	if len(kept) == 0 || !n.log().Incomplete() {
		n.failf("node %d has dropped its end without keeping it, or without counting as incomplete", n.id)
	}
	for _, b := range intact[len(n.batches()):] {
		if bytes.Contains(kept, b.Batch) {
			n.failf("node %d has truncated the intact batch at offset %d", n.id, b.BaseOffset())
		}
		n.append(b.Batch)
	}
}

// TestPowerCuts cuts the power after every disk call of a repair, and of the start after that.
func TestPowerCuts(t *testing.T) {
	rows := map[string]string{
		"A repair replaces a segment.":                                      "patch",
		"A repair replaces a segment in which recovery has met damage.":     "start",
		"A repair fills a gap in a log that had no list of segments.":       "gap",
		"A repair restores a segment that only the list knows.":             "listed",
		"A donor's batches replace the compacted part of a log.":            "copy",
		"A log that must begin again is set aside.":                         "begin again",
		"A repair drops the offsets of a torn range.":                       "torn",
		"A repair drops lost offsets.":                                      "skip",
		"A repair replaces the empty segment that stands for missing ones.": "missing",
		"Missing segments are given up.":                                    "give up",
	}
	fixture.CompareRows(t, "contributors/internals/deletions.md", rows, "Repairs")
	for _, kind := range rows {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			for seed := range max(*seedsFlag/40, 1) {
				if err := powerCuts(t, kind, seed+1); err != nil {
					t.Fatalf("seed %d: %v", seed+1, err)
				}
			}
		})
	}
}

func powerCuts(t testing.TB, kind string, seed uint64) error {
	if kind == "copy" {
		return copyPowerCuts(t, seed)
	}
	if kind == "begin again" {
		return beginAgainPowerCuts(t, seed)
	}
	if kind == "torn" {
		return tornPowerCuts(t, seed)
	}
	for calls, more := 0, true; more; calls++ {
		w := newWorld(t, seed, false)
		err := w.try(func() {
			w.plain = kind == "gap"
			w.write(90)
			n := w.nodes[0]
			n.clean()
			all, intact := n.batches(), n.files(isSegment)
			b := all[len(all)-2]
			if kind == "start" {
				n.zero(b, 0, 20)
				n.crash()
			} else if kind == "gap" || kind == "missing" || kind == "listed" {
				for len(n.segments()) < 5 {
					w.write(30)
				}
				w.setISR(2, 1)
				n.whileStopped(func() {
					if kind == "missing" { // with that index, the second would be repaired by itself
						w.must(n.disk.RemoveAll(strings.TrimSuffix(n.segments()[2], ".log") + ".txnindex"))
					}
					for _, name := range n.segments()[1:map[bool]int{true: 2, false: 3}[kind == "listed"]] {
						w.must(n.disk.Remove(name))
						if kind != "missing" {
							n.removeIndexes(name)
						}
					}
					if kind != "listed" {
						n.removeList()
					}
				})
				n.check()
			} else if kind == "give up" {
				for len(n.segments()) < 3 {
					w.write(30)
				}
				n.loseFirstSegment()
			} else if kind == "skip" {
				n.lose(slices.IndexFunc(w.history[1:], func(b record.Batch) bool { return !b.Transactional() }) + 1)
			} else {
				n.zero(all[1], 0, 100)
				n.check()
			}
			before := n.files(isSegment)
			w.rng = rand.New(rand.NewPCG(seed, uint64(calls)))
			n.disk.FailPowerAfter(calls)
			n.repairer.Step()
			_, err := n.disk.List("/d")
			more = errors.Is(err, memfs.ErrPowerFailure)
			n.disk = n.disk.Crash(w.rng)
			n.disk.FailPowerAfter(w.rng.IntN(30))
			_ = w.try(n.start)
			n.crash()
			if kind == "give up" {
				w.settle()
				if l := n.log(); l.Incomplete() || l.EndOffset() != w.end() || n.batches()[0].BaseOffset() != w.nodes[1].log().LogStartOffset() {
					w.failf("the log has the offsets %d to %d; incomplete: %v", l.LogStartOffset(), l.EndOffset(), l.Incomplete())
				}
				n.wantLosses("although the others have deleted the records", "")
				return
			}
			w.mayLose = kind == "skip" && more // a crash after the swap makes the node forget the order
			n.verifyAtomic(intact, before, kind == "gap" || kind == "missing" || kind == "listed")
			w.settle()
			if kind == "skip" && n.replica().AllowSkip(repair.Span{End: w.end()}) == nil {
				n.repairer.Step()
			}
			n.verify()
			w.write(30)
			n.clean()
			n.verify()
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// loseFirstSegment removes this replica's first segment, whose records the others have deleted.
func (n *node) loseFirstSegment() {
	first := n.segments()[0]
	next := n.batches()[slices.IndexFunc(n.batches(), func(b stored) bool { return b.file != first })].BaseOffset()
	for _, o := range n.nodes[1:] {
		_, err := o.log().AdvanceStartOffset(next)
		n.must(err)
	}
	n.whileStopped(func() { n.must(n.disk.Remove(first)) })
}

// lose damages a batch on all replicas, and allows this one to skip it.
func (n *node) lose(i int) {
	for _, o := range n.nodes {
		o.flip(o.batches()[i], 40, 0)
	}
	n.settle()
	n.must(n.replica().AllowSkip(repair.Span{End: n.end()}))
	n.history = slices.Delete(n.history, i, i+1)
}

// verifyAtomic checks that a repair has changed nothing, or else is complete and has kept the
// damaged bytes.
func (n *node) verifyAtomic(intact, before map[string][]byte, missing bool) {
	now := n.files(isSegment)
	maps.DeleteFunc(now, func(name string, b []byte) bool { return before[name] == nil && len(b) == 0 })
	if maps.EqualFunc(before, now, bytes.Equal) {
		return
	}
	// No source was compacted, so the new segments have every batch. Or a patch has restored a
	// range that compaction had left alone.
	n.verify()
	if len(n.batches()) != len(n.history) && !maps.EqualFunc(intact, now, bytes.Equal) {
		n.failf("only some segments were replaced")
	}
	if missing {
		return // a missing segment has no bytes to keep
	}
	for _, kept := range n.files(isAside) {
		if len(kept) > 0 && slices.ContainsFunc(slices.Collect(maps.Values(before)), func(b []byte) bool { return bytes.Contains(b, kept) }) {
			return
		}
	}
	n.failf("the damaged bytes are gone")
}

// TestMutants leaves out one rule of the repair at a time. The simulator has further ones.
func TestMutants(t *testing.T) {
	cuts := func(kind string) func(testing.TB, uint64) error {
		return func(t testing.TB, seed uint64) error { return powerCuts(t, kind, seed) }
	}
	var all []mutant.Mutant
	runs := map[string]func(testing.TB, uint64) error{}
	add := func(name, rule string, run func(testing.TB, uint64) error, file, text, instead string) {
		all, runs[name] = append(all, mutant.Mutant{Name: name, Rule: rule, Edits: []mutant.Edit{{file, text, instead}}}), run
	}
	add("TakeOtherEpoch", "a batch must have this log's epoch", badSourceModel, "partition/repair/answer.go", `r.contradictsEpochs(b)`, `false`)
	add("TakeDamagedBatch", "a damaged batch is asked of the next replica", badSourceModel, "partition/scrub/fetch.go", `err = b.Check()`, `_ = b`)
	add("PatchCompacted", "a compacted log takes only a range that is the same", compactedModel, "partition/repair/gather.go", `err == nil && same.holds():`, `err == nil:`)
	add("PatchLessCompacted", "below the border, a complete range needs proof", compactedModel, "partition/repair/plan.go", `(q.dense || sameDigest || sameSize)`, `(true || sameDigest || sameSize)`)
	add("ReadOnce", "both readings must be equal", sourceCase("a clean during a patch"), "partition/repair/gather.go", `second != first {`, `false && second != first {`)
	add("PatchForgetsAborted", "a patched segment keeps its transaction index", plainModel, "partition/repairlog/patch.go", `m.out[0].Aborted = slices.`, `_ = slices.`)
	add("DropDamagedBytes", "the damaged bytes are kept", cuts("patch"), "partition/repairlog/patch.go", `KeepDamaged(ds)`, `KeepDamaged(nil)`)
	add("SkipUnasked", "lost offsets are only dropped on request", func(t testing.TB, seed uint64) error {
		w := newWorld(t, seed, false)
		return w.try(func() { w.write(20); w.nodes[0].lose(5) })
	}, "partition/repair/loss.go", `q.d.Kind != Corrupt &&`, ``)
	add("SwapFirstSegmentFirst", "all segments are replaced or none", cuts("gap"), "log/storage/rewrite.go", `if err := r.markComplete(out[1:]); err != nil {`,
		`if err := errors.Join(r.markComplete(out[:1]), r.markComplete(out[1:])); err != nil {`)
	add("RecoveryRenamesAtOnce", "a start completes the swaps in order", cuts("gap"), "log/storage/leftovers.go", "err := l.fs.SyncDir(l.path)\n\t\tif err == nil {", "var err error\n\t\tif err == nil {")
	add("AppendWithoutProducers", "appends wait until the producers are known", truncationModel, "log/storage/append.go", `l.Health().resumeProducersLocked(a.Now); err != nil {`, `l.Err(); err != nil {`)
	add("IgnoreEpochs", "the check judges a batch's epoch", plainModel, "log/storage/scan.go", `v.checkEpoch(b)`, `""`)
	add("BlameSuccessor", "a batch that overlaps the next one after a gap is damaged", movedModel, "log/storage/scan.go", `p == nil || p.Confirmed || !p.AfterGap() {`, `p == nil || true {`)
	add("AcceptMovedLastBatch", "recovery notices a wrong offset in the last batch", startModel, "log/storage/recover_batch.go", `err = l.checkMoved(p.s, p.pos, p.next, facts)`, `_ = p`)
	add("FillThinned", "an old gap before a compacted batch stays", gapCase("tombstone in a thin batch"), "log/storage/scan_gaps.go", `case !b.Full &&`, `case false &&`)
	add("FillForgetsAborted", "restored segments get transaction indexes", missingModel, "partition/repairlog/replacement.go", `w.Aborted = r.Aborted`, `_ = r`)
	add("FillOneSegment", "restored segments keep to segment.bytes", longGapModel, "partition/repairlog/replacement.go", `w.Size()+int64(len(b)) > m.limit ||`, ``)
	add("PatchOneOfTwoGaps", "a gap isn't patched while another may have its tombstones", gapCase("two gaps, and a holder lags"), "partition/scrub/attempt.go", `d.Kind == segment.Gap && d.First >= s.End`, `false && d.First >= s.End`)
	add("KeepUnansweredGap", "a gap only stays if all replicas lack it", gapCase("the holder may be down"), "partition/repair/loss.go", `cmp.Or(q.held.unknown, q.all.err); err != nil {`, `cmp.Or(q.held.unknown, q.all.err); false {`)
	add("FillUnknownTransaction", "a patch adds no transaction", gapCase("unknown transaction"), "partition/repair/plan.go", `q.d.Kind == OldGap && q.all.transactional`, `false`)
	add("CopySameGap", "a gap that all replicas have needs no donor", gapCase("nobody has it"), "partition/repair/loss.go", `return q.d.Kind == OldGap && q.all.size == 0`, `return false`)
	add("IgnoreListedSize", "a segment that is shorter than listed lacks its end", lostFileModel, "log/storage/scan.go", `want.Size > v.size ||`, ``)
	add("IgnoreListedFile", "a listed segment without a file is missing", lostFileModel, "log/storage/missing.go", `bases = append(bases, e.Base)`, `_ = e`)
	add("NeverList", "a sync lists the closed segments", lostFileModel, "log/storage/flush.go", `err = l.list.extend(active.Base)`, ``)
	add("IgnoreDigest", "the check compares the digest", movedInGapModel, "log/storage/scan.go", `want.Digest != 0 && want.Digest != v.digest`, `false`)
	add("PatchHidesMove", "a segment with a moved batch keeps its digest when it is patched at another place", movedAndCorruptModel, "partition/repairlog/patch.go", `&& m.keepListedDigest() {`, `&& false {`)
	add("PassHiddenMarker", "readers wait for a marker that is lost right after a corrupt batch", hiddenMarkerModel, "log/storage/batch_reader.go", `r.hiddenLoss(h); inTxn &&`, `r.hiddenLoss(h); false &&`)
	add("NoProofByDigest", "the digest proves a patch", digestModel, "partition/repair/gather.go", `s.Digest != 0 && s.digest == s.Digest`, `false`)
	add("ListIsProof", "the list alone keeps no replica from leading", listAloneModel, "log/storage/missing.go", `slices.Contains(proven, base) ||`, `true ||`)
	add("ForgetTruncatedMissing", "a truncation keeps the missing offsets below it", truncatedInMissingModel, "log/storage/list.go", `s.MissingEnd() == nil &&`, ``)
	add("ShowWithoutMarker", "a transaction waits for a missing segment", missingMarkerModel, "log/storage/aborted.go", `begun[0].FirstOffset < to`, `false`)
	add("RefuseDamagedLog", "a damaged log opens", lostAtStartModel, "log/storage/recover.go", `l.Health().repairable(err) &&`, `false &&`)
	add("PassOpenTransaction", "appends wait if a marker may be lost", lostAtStartModel, "log/segment/read.go", `&& len(ps.Ongoing()) == 0`, ``)
	add("IgnoreRemovedFile", "a removed file is written again", unlinkedModel, "log/storage/damage.go", `err = h.scanRemoved(v)`, ``)
	add("RemovedFileFailsDisk", "a removed file is no failed disk", removedActiveModel, "log/storage/log.go", `err = l.Health().noteRemoved(err)`, ``)
	add("ReopenShortLog", "a short log stays offline while it can be elected", removedActiveModel, "partition/replica/reopen.go", `short && electable {`, `short && electable && false {`)
	add("LagUnknownIsNone", "a follower lags until it has fetched", func(t testing.TB, seed uint64) error {
		w := newWorld(t, seed, false)
		return map[bool]error{false: errors.New("it doesn't lag")}[w.nodes[0].replica().Lags()]
	}, "partition/replica/damage.go", `return !p.InISR(r.set.opts.ID)`, `return p.InISR(r.set.opts.ID)`)
	add("LeadWithoutPatch", "a leader hands over to a source", sourceCase("a leader hands over"), "partition/scrub/attempt.go", `blocksFollowers || needsCopy`, `blocksFollowers && needsCopy`)
	add("CopyOutOfSync", "a source is in the ISR", sourceCase("the leader is damaged too"), "partition/repair/donor.go", `!slices.Contains(q.ISR, id)`, `!slices.Contains(q.Others, id)`)
	add("CopyFromFollower", "a log that lags takes only its leader as a donor", laggingModel, "partition/repair/donor.go", `q.Lagging &&`, `false &&`)
	add("CopySameLoss", "a donor without a border needs all answers", sourceCase("a stopped replica may have the file"), "partition/repair/donor.go", `err == nil && !sent {`, `false && !sent {`)
	add("DropRestoredRecords", "a restored file keeps the records that were given up", sourceCase("the others have the restored record too"), "partition/repair/gather.go", `q.d.Kind == Replaced {`, `false {`)
	add("CopyEndsInTransaction", "a copy goes on until its transactions have ended", abortAboveCutModel, "partition/repairlog/copy.go", `len(open) == 0 ||`, `true ||`)
	add("KeepCleanedOffset", "the cleaner sees a donor's records", staleCleanerModel, "log/storage/rewrite_repair.go", `err == nil && with.Compacted {`, `false {`)
	add("DropTombstone", "a cleaner's gap is no loss", sourceCase("the manual's example"), "partition/repair/gather.go", `hasGap && theirs.MayBeCompacted(offset)`, `hasGap && false`)
	add("CopyAcrossCleans", "no tombstone expires during a copy", compactedModel, "partition/scrub/copier.go", `!k.again.SameAs(&k.cursor) {`, `false {`)
	add("CopyInISR", "a log is set aside only outside the ISR", beginAgainModel, "partition/replica/membership.go", `replaceable && (!inELR || barred)`, `!inELR || barred`)
	add("CopyBelowMinISR", "the others must meet min.insync.replicas", beginAgainModel, "partition/replica/membership.go", `others >= minISR`, `others+9 >= minISR`)
	add("NeverCopy", "a log that can't be repaired is copied again", copyModel, "partition/scrub/repairer.go", `r.copier.step(jobs)`, `_ = jobs`)
	add("CopyDropsRecords", "a replaced segment with further records stays", copyModel, "partition/repairlog/copy.go", `!m.changesNothing() {`, `false {`)
	add("PruneRecords", "an old segment with further records stays", cuts("begin again"), "partition/repairlog/aside.go", `!holds(l, name) ||`, ``)
	add("CopyWithoutRoom", "a copy needs room", copyLimitsModel, "partition/repairlog/copy.go", `; space.Full() {`, `; false {`)
	add("CopyUnthrottled", "a copy is throttled", copyLimitsModel, "partition/scrub/copier.go", `now.Before(k.hurry) {`, `false {`)
	add("CleanBelowNoBorder", "a clean raises the border", cleanPowerCuts, "log/storage/rewrite.go", `if with.Compacted {`, `if false {`)
	add("BorderAfterAppend", "a follower writes its border before a gap", followerLearnsModel, "log/storage/border.go", `if !l.border.outdated() {`, `if true {`)
	add("GivenUpIsCompacted", "a gap above the leader's border was given up", followerLearnsModel, "log/border/border.go", `case from.Sent &&`, `case false &&`)
	add("ReadPassesGap", "readers wait at a gap that no cleaner has left", unexplainedGapModel, "log/storage/border.go", `!l.hasCheckpoints() ||`, `true ||`)
	add("ScanPassesGap", "a gap above the border is damage", movedAcrossBorderModel, "log/storage/scan_gaps.go", `v.learned.unexplained = true`, ``)
	add("RecoverGap", "recovery ends a log at a gap above the border", raisedInTailModel, "log/storage/recover_batch.go", `if unsynced && !l.Border()`, `if false && unsynced && !l.Border()`)
	add("CopyUnchecked", "a batch is compared with the header index before it is copied", movedBeforeCopyModel, "log/segment/judge.go", `next != kafka.NoOffset && b.First != next {`, `false {`)
	add("TornEpochStart", "each attempt asks where an epoch begins, because the first answer may come from a torn replica", tornEpochStart, "partition/scrub/attempt.go", `a.log.EpochAt(d.First); !readable`, `a.log.EpochAt(d.End - 1); !readable`)
	for _, m := range rareTruncations {
		all, runs[m.Name] = append(all, m), truncationModel
	}
	mutant.Test(t, all, func(name string, seed uint64) error { return runs[name](t, seed) })
}
