package sim

// Most final checks need a healed cluster. The ones in this file hold at any moment, so a run gets
// them even if it is abandoned, or doesn't heal:
//   - Some replica, or remote storage, has each committed record that must be kept (D1). Files
//     that were set aside don't count.
//   - A replica without a fault has no wrong record (D2), and shows no deleted or aborted one (R3).
//   - No record is committed twice (E1).
//   - The committed markers agree with what the producers were told (T1, T2, T4).
//   - The history of the clients has no anomaly (H).

import (
	"math"
	"slices"

	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/record"
)

func (d *partitions) checkSafety() {
	for id := range int32(d.cfg.Partitions) {
		d.checkKept(id)
		for _, n := range d.c.nodes {
			d.checkServed(n, id)
		}
	}
	d.once()
	fates := d.committedFates()
	d.txns.soFar(d, fates)
	d.checkHistory(func(id int32) []fatedRecord { return fates[id] })
}

func (d *partitions) checkKept(id int32) {
	if lost := d.lostRecords(id); !lost.empty() {
		d.c.w.failAt(lost, "D1", "no replica has some or all of the committed %v", lost)
	}
}

// lostRecords returns the range from the first to the last committed record that is gone. A record
// that is only in an .aside file is gone, because no reader gets it.
func (d *partitions) lostRecords(id int32) (lost offsetRange) {
	want := d.records[id]
	has := make([]bool, len(want))
	for _, b := range d.survivingBatches(id) {
		for _, r := range appendRecords(nil, b) {
			if d.isCommitted(id, r) {
				has[r.offset] = true
			}
		}
	}
	live, _ := liveValues(want)
	for _, r := range want {
		if has[r.offset] || r.offset < d.started[id] || !d.outlastsCleaners(id, r, live) {
			continue
		}
		if lost.empty() {
			lost = ownOffset(id, r.offset)
		}
		lost.end = r.offset + 1
	}
	return lost
}

// survivingBatches returns the intact batches of all replicas, running or not, and the remote ones.
func (d *partitions) survivingBatches(id int32) (all []record.Batch) {
	for _, n := range d.c.nodes {
		for _, s := range d.survivingSegments(n, id) {
			all = slices.AppendSeq(all, s.intactBatches())
		}
	}
	for r := range d.replicas { // any of the partition's will do
		if d.uploaded != nil && r.Partition() == ownPartition(id) {
			return append(all, d.uploaded(r.Log())...)
		}
	}
	return all
}

func (d *partitions) survivingSegments(n *raftNode, id int32) (segments []file) {
	if d.undeleting {
		return d.newestCopies(n, ownPartition(id), math.MaxInt)
	}
	if p, _ := d.partition(id); !p.HasReplica(n.id) {
		return nil
	}
	dirs := bothDirs[:]
	if n.broker != nil && n.broker.offline != nil && d.cfg.Files.Disk == diskReplaced {
		dirs = dirs[1:]
	}
	for _, dir := range dirs {
		segments = append(segments, d.segmentsOf(n, dir+"/"+ownPartition(id).String())...)
	}
	return segments
}

// checkServed checks the records below a replica's high watermark. One with a fault of its own may
// still be waiting for its repair.
func (d *partitions) checkServed(n *raftNode, id int32) {
	l := n.logOf(id)
	if l == nil || d.faulty(n.id, id) {
		return
	}
	end := min(l.HighWatermark(), d.end(id))
	got, v := d.storedRecords(n, l, end)
	if v == nil {
		v = d.wrongRecord(n, id, got)
	}
	// Below cleaned, a later record may have replaced a tombstone. Retention removes markers too.
	if v == nil && d.losesFiles() && end >= d.cleaned[id] {
		// After a restart, the cleaner acts on markers above the high watermark too, as in Kafka.
		// Their outcomes were decided before they were written.
		all, _ := d.storedRecords(n, l, l.EndOffset())
		later := slices.DeleteFunc(all, func(r ledgerRecord) bool { return !r.marker || r.offset < end })
		v = d.returnedRecord(n, id, slices.Concat(d.records[id][:end], later), slices.Concat(got, later))
	}
	if v != nil {
		d.c.w.failAt(v.at, v.Invariant, "%s", v.Text)
	}
}

// committedFates returns the committed records of each partition. A record that still waits for its
// marker counts as committed if its transaction is known to be.
func (d *partitions) committedFates() map[int32][]fatedRecord {
	fates := map[int32][]fatedRecord{}
	for id := range int32(d.cfg.Partitions) {
		fates[id] = fatesOf(d.ledger[id])
	}
	if d.txns == nil {
		return fates
	}
	marked := map[*transaction]bool{}
	for _, records := range fates {
		for _, r := range records {
			if r.fate == "commit" {
				marked[d.txns.byID[r.id()]] = true
			}
		}
	}
	for _, records := range fates {
		for i, r := range records {
			if r.fate != "open" {
				continue
			}
			if t := d.txns.byID[r.id()]; marked[t] || t.outcome == txnCommitted {
				records[i].fate = "commit"
			}
		}
	}
	return fates
}

// placeOf returns where the record with a number is committed, or an empty range.
func (d *partitions) placeOf(number uint64) offsetRange {
	for id := range int32(d.cfg.Partitions) {
		if i := slices.IndexFunc(d.committed[id], func(e written) bool { return e.id == number }); i >= 0 {
			return ownRange(id, d.committed[id][i].base, d.committed[id][i].last+1)
		}
	}
	return offsetRange{}
}

// lookAtCoordinator checks that a new leader of a coordinator's log has every committed record
// (D3). The clients would notice only some of such losses.
func (k *partitionCheck) lookAtCoordinator(b *broker, r *replica.Replica) {
	tp, end := r.Partition(), r.Log().EndOffset()
	committed := max(k.coordinated[tp], r.HighWatermark())
	k.coordinated[tp] = committed
	if leads, epoch := r.Leads(); leads && end < committed && k.c.stateOf(tp.Topic, tp.Partition).LeaderEpoch == epoch {
		k.c.w.failAt(offsetRange{tp, end, committed}, "D3", "node %d leads %v in epoch %d, its log ends at %d, committed are %d", b.n.id, tp, epoch, end, committed)
	}
}
