package fsck

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"unicode/utf8"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// metadataLog replays the metadata log while its partition is checked and compares each snapshot
// with the result of replaying the log up to that offset. At the end, it contains the image that a
// node would have at the log end offset.
type metadataLog struct {
	fs  vfs.FS
	dir string
	p   *partition // the check of its segments; it also collects the findings

	snapshots []kafka.OffsetAndEpoch
	bad       map[kafka.OffsetAndEpoch]bool
	delta     *metadata.Delta // nil until the replay has started
	next      int             // the next snapshot to compare
	end       kafka.Offset    // the offset after the last replayed record
	epoch     kafka.LeaderEpoch
	epochs    bool // epoch is known
	failed    bool
	image     *metadata.Image
}

const maxQuorumState = 1 << 20

// begin lists the snapshots and prepares the replay.
func (m *metadataLog) begin() {
	m.bad = map[kafka.OffsetAndEpoch]bool{}
	entries, err := m.fs.List(m.dir)
	if err != nil {
		return // reported by the check of the partition
	}
	hasState := false
	for _, e := range entries {
		if id, ok := raftloop.ParseSnapshotName(e.Name()); ok && !e.IsDir() {
			m.snapshots = append(m.snapshots, id)
		}
		hasState = hasState || e.Name() == raftloop.QuorumStateFile
	}
	if !hasState && len(m.snapshots)+len(entries) > 2 {
		m.p.findings.add(Warning, m.dir, "quorum-state", "assumes that the log's last epoch is the current one, and may vote twice in the same epoch.", "%s is missing", raftloop.QuorumStateFile)
	}
	slices.SortFunc(m.snapshots, func(a, b kafka.OffsetAndEpoch) int {
		return cmp.Or(cmp.Compare(a.Offset, b.Offset), cmp.Compare(a.Epoch, b.Epoch))
	})
	if n := len(m.snapshots); n > 0 {
		m.p.newestSnapshot = m.snapshots[n-1].Offset
	}
	m.p.eachBatch = m.batch
}

// load reads a snapshot into a new Delta. If the snapshot is bad, it adds a finding and returns
// nil.
func (m *metadataLog) load(id kafka.OffsetAndEpoch) *metadata.Delta {
	name := m.dir + "/" + raftloop.SnapshotName(id)
	d := metadata.NewDelta(metadata.Empty())
	at := metadata.Provenance{Offset: id.Offset - 1, Epoch: id.Epoch}
	_, _, err := raftloop.ReadCheckpoint(m.fs, name, id, func(b raftloop.Batch) error {
		for _, v := range b.Records {
			if err := d.ReplayBytes(at, v); err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil {
		return d
	}
	m.bad[id] = true
	if id == m.snapshots[len(m.snapshots)-1] {
		f := m.p.findings.add(Error, name, "metadata-snapshot", "stops when it loads it.", "%v", err)
		f.WayOut = "if another node leads the quorum, this one can fetch the metadata from there. Move " + metadataDir + " elsewhere while the node is stopped. Never do this on a majority of the voters."
		if id.Offset == 0 {
			f.WayOut = "if the cluster has been started before, remove the file while the node is stopped. The log has all of its records."
		}
	} else {
		m.p.findings.add(Warning, name, "metadata-snapshot", "does not read it, because there is a newer one.", "%v", err)
	}
	return nil
}

// from starts the replay, either at the start of the log if that is offset 0, or at the first valid
// snapshot in the log.
func (m *metadataLog) from(start kafka.Offset) {
	for ; m.delta == nil && m.next < len(m.snapshots); m.next++ {
		id := m.snapshots[m.next]
		if id.Offset < start {
			continue
		}
		if start == 0 && id.Offset > 0 {
			break
		}
		m.delta = m.load(id)
		if m.delta != nil {
			m.end = id.Offset
		}
	}
	if m.delta != nil {
		return
	}
	m.delta = metadata.NewDelta(metadata.Empty())
	if start > 0 {
		m.failed = true
		m.p.findings.add(Error, m.dir, "metadata-start", "does not start.", "the log begins at offset %d, and no readable snapshot covers the records before it", start).
			WayOut = "fetch the metadata from the other controllers, or restore a backup."
	}
}

// batch replays the next batch of the log.
func (m *metadataLog) batch(b record.Batch) {
	if m.delta == nil {
		m.from(m.p.segments[0].base)
	}
	base, epoch := b.BaseOffset(), b.PartitionLeaderEpoch()
	m.compare(base)
	defer func() { m.epoch, m.epochs = epoch, true }()
	in, err := raftloop.InspectBatch(b)
	if err != nil {
		m.fail(base, err)
		return
	}
	if m.failed || base < m.end {
		return
	}
	at := metadata.Provenance{Offset: in.LastOffset, Epoch: in.Epoch, Timestamp: in.Timestamp.UnixMilli()}
	if in.Batch.Control {
		m.delta.Skip(at)
	}
	for i, v := range in.Records {
		at.Offset = base + kafka.Offset(i)
		if err := m.delta.ReplayBytes(at, v); err != nil {
			m.fail(at.Offset, err)
			return
		}
	}
	m.end = in.LastOffset + 1
}

func (m *metadataLog) fail(offset kafka.Offset, err error) {
	if m.failed {
		return
	}
	m.failed = true
	f := m.p.findings.add(Error, m.dir, "metadata-record", "the controller stops when it reads the record. A broker logs an error and continues without it.", "offset %d: %v", offset, err).at(-1, offset)
	if offset >= m.p.newestSnapshot {
		f.Highwater = "stops when it reads the record."
	} else {
		f.Kafka = "starts from a later snapshot. Only a node that fetches this part of the log reads the record."
	}
}

// compare compares the snapshots up to an offset with the replayed state.
func (m *metadataLog) compare(upTo kafka.Offset) {
	for ; m.next < len(m.snapshots) && m.snapshots[m.next].Offset <= upTo; m.next++ {
		id := m.snapshots[m.next]
		name := m.dir + "/" + raftloop.SnapshotName(id)
		if m.epochs && id.Offset == upTo && m.epoch != id.Epoch {
			m.p.findings.add(Warning, name, "metadata-snapshot", "does not detect this. It may reject a follower's request for the snapshot.", "it has epoch %d, but the record before its end has epoch %d", id.Epoch, m.epoch)
		}
		d := m.load(id)
		if d != nil && m.failed && id.Offset == m.p.newestSnapshot { // a start replays the log from here
			m.delta, m.end, m.failed = d, id.Offset, false
			continue
		}
		if d == nil || m.failed || m.end != id.Offset || m.delta.InTransaction() {
			continue
		}
		image, _ := m.delta.Apply()
		d.Skip(image.Provenance())
		snapshot, _ := d.Apply()
		if c := metadata.Diff(snapshot, image); !c.Empty() {
			m.p.findings.add(Error, name, "metadata-snapshot", "does not detect this. Nodes that load the snapshot differ from those that read the log.", "its state differs from that of the log below it: %s", describeChanges(c, snapshot, image)).
				Highwater = ""
		}
	}
}

// describeChanges lists the differences between two images.
func describeChanges(c *metadata.Changes, a, b *metadata.Image) string {
	var out []string
	for t := range c.Topics() {
		name := t.Name
		out = append(out, "topic "+name)
	}
	for id := range c.Brokers() {
		out = append(out, fmt.Sprintf("broker %d", id))
	}
	for id := range c.Controllers() {
		out = append(out, fmt.Sprintf("controller %d", id))
	}
	for f := range c.Features() {
		out = append(out, fmt.Sprintf("feature %s (%d, %d)", f, a.FeatureLevel(f), b.FeatureLevel(f)))
	}
	for r := range c.Configs() {
		out = append(out, fmt.Sprintf("configuration of %q", r.Name))
	}
	if n := len(out); n == 0 {
		return "quotas, credentials, ACLs, tokens or producer ids"
	}
	if n := len(out); n > 5 {
		out = append(out[:5], fmt.Sprintf("and %d more", n-5))
	}
	s := out[0]
	for _, o := range out[1:] {
		s += ", " + o
	}
	return s
}

// finish reads the snapshots beyond the log end offset, and quorum-state.
func (m *metadataLog) finish() {
	end := m.p.forecast.EndOffset
	if m.delta == nil {
		start := kafka.Offset(0)
		if len(m.p.segments) > 0 {
			start = m.p.segments[0].base
		}
		m.from(start)
	}
	m.compare(end)
	for ; m.next < len(m.snapshots); m.next++ {
		id := m.snapshots[m.next]
		d := m.load(id)
		m.p.findings.add(Note, m.dir+"/"+raftloop.SnapshotName(id), "metadata-snapshot", "starts an empty log at the snapshot's end.", "it ends at offset %d, beyond the log's end %d. That happens if a node stops right after it has fetched a snapshot", id.Offset, end)
		if d != nil {
			m.delta, m.failed = d, false
		}
	}
	m.image, _ = m.delta.Apply()
	m.quorumState()
}

func (m *metadataLog) quorumState() {
	name := m.dir + "/" + raftloop.QuorumStateFile
	b, err := m.fs.ReadFile(name, maxQuorumState)
	if errors.Is(err, fs.ErrNotExist) {
		return // a missing file is reported by begin
	}
	var e raft.Election
	if err == nil {
		e, err = raftloop.ParseQuorumState(b)
	}
	if err != nil {
		m.p.findings.add(Error, name, "quorum-state", "does not start.", "%v", err).
			WayOut = "remove it while the node is stopped, but only if the other voters are running and agree on a leader. Otherwise this node might vote twice in one epoch."
		return
	}
	if !utf8.Valid(b) {
		f := m.p.findings.add(Error, name, "quorum-state", "does not start.", "it has bytes that are not UTF-8")
		f.Highwater, f.WayOut = "ignores those bytes.", "remove them while the node is stopped. They are after the last }, or inside a string."
	}
	if m.epochs && e.Epoch < m.epoch {
		m.p.findings.add(Warning, name, "quorum-state", "uses the log's epoch.", "its epoch %d is less than %d, that of the log's last batch", e.Epoch, m.epoch)
	}
}
