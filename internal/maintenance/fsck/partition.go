package fsck

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"math"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/journal"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/producer"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// cleanupPolicy specifies whether a topic is compacted.
type cleanupPolicy uint8

const (
	policyUnknown cleanupPolicy = iota
	policyUnset                 // not set in the metadata, and the broker's default is unknown
	policyCompacted
	policyNotCompacted
)

// partition contains the state of the check of one partition directory.
type partition struct {
	fs   vfs.FS
	path string
	dir  logfile.PartitionDir
	meta bool // this is __cluster_metadata-0, whose log is never considered cleanly closed
	deep bool // also read the records

	// The following values come from the files of the log directory. An offset is -1 if the
	// checkpoint has no entry for the partition.
	clean, zooKeeper, live                        bool
	recoveryPoint, logStart, highWatermark, dirty kafka.Offset
	policy                                        cleanupPolicy
	newestSnapshot                                kafka.Offset // metadata log: its end, or 0

	border kafka.Offset // below it, a cleaner may have removed records

	listed bool // it has a list of segments
	// tiered is set if the log may start below its first segment.
	tiered bool
	// localStart is the base offset of the first segment, or 0. It outlasts segments.
	localStart kafka.Offset

	// eachBatch, if set, is called for each batch that will be in the log after Kafka's next start.
	eachBatch func(record.Batch)

	findings findings
	counts   Counts
	forecast Forecast
	topicID  kafka.TopicID // zero if it isn't known
	segments []*segment
	// damaged is set if a batch is bad, other than by a write that a crash has interrupted.
	damaged bool

	// kafkasEnd is the log end offset that Kafka finds in a damaged last segment that it doesn't
	// recover, or -1.
	kafkasEnd kafka.Offset
	// brokenEnd is set if the last segment contains a position after which no batch can be found.
	brokenEnd    bool
	snapshots    []kafka.Offset
	epochs       []logfile.EpochStart
	epochsRead   bool
	epochsAbsent bool

	scan           scanner
	offsets, times index
	walk           walkState
}

// segment describes one segment, with the current names of its files.
type segment struct {
	base                                  kafka.Offset
	log, offsetIndex, timeIndex, txnIndex string // full paths; "" if the file is missing
	aborted                               []logfile.AbortedEntry
	// badTxnIndex is set if the transaction index is bad, so Kafka recovers the segment.
	badTxnIndex bool
	// partialAborted is set if aborted ends before a bad entry.
	partialAborted bool
}

// walkState is the state carried from batch to batch, across all segments.
type walkState struct {
	next        kafka.Offset // the offset after the last batch; -1 before the first
	epoch       kafka.LeaderEpoch
	contiguous  bool // no gap so far
	batches     bool // there was a batch of magic 2 with a leader epoch
	producers   *producer.State
	complete    bool // producers started from a complete state
	noProducers bool // there are too many producers to track
	snapshot    int  // the next snapshot to compare
	epochAt     int  // the current entry of the epoch history
	epochFault  bool

	// raise is the last batch, if it has raised the leader epoch.
	raise *epochRaise
	// lastMarker contains the offset of each producer's latest marker.
	lastMarker map[kafka.ProducerID]kafka.Offset
	// producers has the batches before replayed, and lacks none from afterGap on.
	replayed, afterGap kafka.Offset
	// resumed contains the offset at which each transactional producer last went on after a gap.
	resumed map[kafka.ProducerID]kafka.Offset

	// truncation is the finding at which Kafka truncates the log. Everything after it is only
	// counted.
	truncation *Finding
	lost, gone int64 // records, bytes
}

// epochRaise is a batch with a higher leader epoch than the batch before it.
type epochRaise struct {
	file        string
	pos         int64
	first, last kafka.Offset
	before      kafka.LeaderEpoch
}

// maxProducers limits the number of producers tracked per partition. Each takes about 200 bytes.
const maxProducers = 1 << 20

func (p *partition) name(base string) string { return p.path + "/" + base }

// run checks the partition.
func (p *partition) run() {
	p.counts.Partitions, p.kafkasEnd = 1, -1
	p.forecast = Forecast{Partition: p.path, Topic: p.dir.Partition.String(), TruncatedTo: -1}
	if !p.list() {
		return
	}
	p.readPartitionMetadata()
	p.readEpochs()
	if p.dir.Kind == logfile.Deleted {
		if p.checkKept() {
			return
		}
		p.findings.add(Note, p.path, "delete-dir", "removes it in the background after startup.", "a deleted partition that was not removed yet")
		return
	}
	p.walk = walkState{next: -1, epoch: kafka.NoLeaderEpoch, contiguous: true, lastMarker: map[kafka.ProducerID]kafka.Offset{}}
	p.walk.resumed = map[kafka.ProducerID]kafka.Offset{}
	p.readTxnIndexes()
	p.beginProducers()
	for i := range p.segments {
		p.counts.Segments++
		p.segment(i)
	}
	p.finish()
}

// unreadable adds a finding about a file or directory that can't be read. It returns true if a
// running broker has removed or modified the file since it was listed.
func (p *partition) unreadable(name string, err error) (vanished bool) {
	if p.live && (errors.Is(err, fs.ErrNotExist) || errors.Is(err, io.ErrUnexpectedEOF)) {
		p.findings.add(Note, name, "vanished", "is using it.", "was changed or removed during the check")
		return true
	}
	p.findings.add(Error, name, "unreadable", "takes the whole log directory offline, and stops if it was the last one or has the metadata log.", "cannot be read: %v", err).
		WayOut = "check the file's owner and mode, and the disk."
	return false
}

// list lists the files of the partition and groups them by kind. It returns false if the directory
// can't be read.
func (p *partition) list() bool {
	entries, err := p.fs.List(p.path)
	if err != nil {
		p.unreadable(p.path, err)
		return false
	}
	p.checkWritable(entries)
	var logs, indexes, swaps, deleted, cleaned []string
	minCleaned := kafka.Offset(math.MaxInt64)
	for _, e := range entries {
		name := e.Name()
		if e.IsDir() {
			p.findings.add(Note, p.name(name), "unknown-dir", "ignores it.", "a directory inside a partition's directory")
			continue
		}
		p.counts.Files++
		base, suffix, ok := logfile.ParseSegmentName(name)
		switch {
		case strings.HasSuffix(name, raftloop.DeletedSuffix) && p.meta:
			p.findings.add(Note, p.name(name), "leftover", "removes it at startup.", "a snapshot that was marked for removal")
		case name == logfile.KeptFile && p.dir.Kind == logfile.Deleted:
		case storage.IsLocalStartMark(name), name == logfile.EarlyAcksFile:
		case name == logfile.TieredFile:
			p.tiered = true
		case name == logfile.LostEpochsFile:
			p.findings.add(Warning, p.name(name), "leader-epochs", "can't find the remote records of the lost epochs, and may delete them.", "the epoch history of this tiered log may not reach back to its start").
				Highwater = "restores it from remote storage."
		case ok && suffix == logfile.HeaderIndexSuffix: // see headers.go
		case name == logfile.ResumeFile, name == logfile.DeletionsFile: // a start ignores a damaged one
		case name == logfile.BorderFile: // likewise
			text, _ := p.fs.ReadFile(p.name(name), logfile.MaxMetaSize)
			if b, err := logfile.DecodeBorder(text); err == nil {
				p.border = b.Offset
			}
		case name == logfile.SegmentListFile:
			p.listed = true
		case name == journal.KeptFile:
			p.findings.add(Warning, p.name(name), "journal", "ignores it, and may lack acknowledged records.", "the journal's records of a log that Highwater could not open or sync").
				Highwater = "appends those that the log lacks once it opens the log."
		case storage.IsMissingMark(name):
			p.findings.add(Warning, p.name(name), "missing-records", "removes the file, and may elect this replica.", "Highwater has found that this replica lacks records").
				Highwater = "copies them from another replica, and doesn't elect this one until then."
		case strings.HasSuffix(name, logfile.DeletedSuffix):
			deleted = append(deleted, name)
		case strings.HasSuffix(name, logfile.CleanedSuffix):
			cleaned = append(cleaned, name)
			if ok {
				minCleaned = min(minCleaned, base)
			}
		case strings.HasSuffix(name, logfile.SwapSuffix):
			swaps = append(swaps, name)
		case strings.Contains(name, logfile.LogSuffix+logfile.AsideSuffix+".at-"):
			p.findings.add(Note, p.name(name), "aside", "ignores it.", "damaged bytes that Highwater has replaced in a segment")
		case strings.Contains(name, storage.EarlierCopyInfix):
			p.findings.add(Note, p.name(name), "aside", "ignores it.", "a segment from before this replica began to copy its leader again").
				Highwater = "removes it once that copy is complete."
		case strings.Contains(name, logfile.LogSuffix+logfile.AsideSuffix):
			p.findings.add(Warning, p.name(name), "aside", "ignores it.", "a segment that Highwater set aside, because of damage, or because it may have records that the partition has lost").
				Highwater = "also ignores it."
		case strings.HasSuffix(name, storage.DivergedSuffix):
			f := p.findings.add(Note, p.name(name), "diverged", "ignores it.", "records that this replica saved before it truncated them; %s", causeOfDiverged(name))
			f.Highwater, f.WayOut = "also ignores it.", "get its lost records back with highwater recover-records, and delete it when you no longer need it."
			if p.meta { // recover-records needs a topic
				f.Text = "metadata records that this node saved before it truncated them, after a restore"
				f.WayOut = "read it with kafka-dump-log --cluster-metadata-decoder, and delete it when you no longer need it."
			}
		case strings.HasSuffix(name, ".tmp"):
			p.findings.add(Note, p.name(name), "leftover", "leaves it, and overwrites it when it next replaces the file.", "the unfinished replacement of a small file").
				Highwater = "removes it at startup."
		case name == logfile.EpochsFile, name == logfile.PartitionMetadataFile, p.meta && p.metadataFile(name):
		case ok && suffix == logfile.LogSuffix:
			logs = append(logs, name)
		case ok && (suffix == logfile.IndexSuffix || suffix == logfile.TimeIndexSuffix || suffix == logfile.TxnIndexSuffix):
			indexes = append(indexes, name)
		case ok && suffix == logfile.SnapshotSuffix:
			p.snapshots = append(p.snapshots, base)
		case segmentSuffix(name):
			p.findings.add(Error, p.name(name), "unknown-file", "does not start, because it expects a number in the name.", "not a valid name for a segment file").
				Highwater = "ignores it."
		default:
			p.findings.add(Note, p.name(name), "unknown-file", "ignores it.", "not a file of a partition")
		}
	}
	if p.listed && len(logs) > 0 {
		active, _, _ := logfile.ParseSegmentName(logs[len(logs)-1])
		p.checkSegmentList(active)
	}
	if len(deleted) > 0 {
		p.findings.add(Note, p.name(deleted[0]), "leftover", "removes them at startup.", "%s that retention or compaction had marked for removal", plural(len(deleted), "file"))
	}
	if len(cleaned) > 0 {
		p.findings.add(Note, p.name(cleaned[0]), "leftover", "removes them at startup. The segments that were being compacted are complete.", "%s of a compaction that did not finish", plural(len(cleaned), "file"))
	}
	p.sortSegments(logs, indexes, swaps, minCleaned)
	slices.Sort(p.snapshots)
	return true
}

// Kafka takes each file with such a suffix for a snapshot, and expects two numbers in its name.
var (
	snapshotSuffix  = regexp.MustCompile(`\.checkpoint(\.part)?$`)
	snapshotNumbers = regexp.MustCompile(`^\d{20}.\d{10}`)
)

// metadataFile reports whether the name is that of a file that exists only in the metadata log.
func (p *partition) metadataFile(name string) bool {
	if snapshotSuffix.MatchString(name) && !snapshotNumbers.MatchString(name) {
		p.findings.add(Error, p.name(name), "unknown-file", "does not start, because it expects numbers in the name.", "not a valid name for a snapshot").
			Highwater = "starts anyway."
		return true
	}
	if strings.HasSuffix(name, raftloop.PartSuffix) {
		p.findings.add(Note, p.name(name), "leftover", "removes it at startup.", "a snapshot that was not finished")
		return true
	}
	_, snapshot := raftloop.ParseSnapshotName(name)
	return snapshot || name == raftloop.QuorumStateFile
}

// sortSegments groups the files into segments, as they will be after Kafka has completed an
// interrupted compaction.
func (p *partition) sortSegments(logs, indexes, swaps []string, minCleaned kafka.Offset) {
	by := map[kafka.Offset]*segment{}
	low, high := kafka.Offset(math.MaxInt64), kafka.Offset(-1)
	var valid []string
	for _, name := range swaps {
		base, suffix, ok := logfile.ParseSegmentName(name)
		if !ok || base >= minCleaned {
			p.findings.add(Note, p.name(name), "leftover", "removes it at startup, because its split did not finish.", "left behind by a compaction or split")
			continue
		}
		valid = append(valid, name)
		if suffix == logfile.LogSuffix+logfile.SwapSuffix {
			next, err := p.endOf(name, base)
			if err != nil {
				p.unreadable(p.name(name), err)
			}
			low, high = min(low, base), max(high, next)
		}
	}
	put := func(base kafka.Offset, suffix, name string) {
		s := by[base]
		if s == nil {
			s = &segment{base: base}
			by[base] = s
		}
		switch suffix {
		case logfile.LogSuffix:
			s.log = p.name(name)
		case logfile.IndexSuffix:
			s.offsetIndex = p.name(name)
		case logfile.TimeIndexSuffix:
			s.timeIndex = p.name(name)
		case logfile.TxnIndexSuffix:
			s.txnIndex = p.name(name)
		}
	}
	for _, name := range slices.Concat(logs, indexes) {
		base, suffix, _ := logfile.ParseSegmentName(name)
		if base >= low && base < high {
			p.findings.add(Note, p.name(name), "leftover", "removes it at startup, and uses the .swap file instead.", "replaced by a finished compaction")
			continue
		}
		put(base, suffix, name)
	}
	for _, name := range valid {
		base, suffix, _ := logfile.ParseSegmentName(name)
		p.findings.add(Note, p.name(name), "leftover", "renames it at startup: the new name has no .swap.", "a finished compaction or split whose last step is missing")
		put(base, strings.TrimSuffix(suffix, logfile.SwapSuffix), name)
	}
	for _, s := range by {
		if s.log != "" {
			p.segments = append(p.segments, s)
			continue
		}
		for _, name := range []string{s.offsetIndex, s.timeIndex, s.txnIndex} {
			if name != "" {
				p.findings.add(Warning, name, "orphan-index", "removes it at startup.", "an index without a segment")
			}
		}
	}
	slices.SortFunc(p.segments, func(a, b *segment) int { return cmp.Compare(a.base, b.base) })
}

// endOf returns the offset after the last batch of a file.
func (p *partition) endOf(name string, base kafka.Offset) (kafka.Offset, error) {
	f, err := p.fs.Open(p.name(name), vfs.ReadOnly)
	if err != nil {
		return base, err
	}
	defer f.Close()
	if err := p.scan.open(f); err != nil {
		return base, err
	}
	for next := base; ; {
		b, _, frame, _, err := p.scan.next()
		if err != nil || (frame != frameWhole && frame != frameLarge) || !headerFits(b) {
			return next, err
		}
		next = b.NextOffset()
	}
}

// kafkasPartitionMetadata matches everything that Kafka accepts as partition.metadata: two lines
// with arbitrary names, and any version.
var kafkasPartitionMetadata = regexp.MustCompile(`^[^:\n]*:[ \t]+\d+\r?\n[^:\n]*:[ \t]+([\w-]+)\r?(?:\n|$)`)

func (p *partition) readPartitionMetadata() {
	name := p.name(logfile.PartitionMetadataFile)
	b, err := p.fs.ReadFile(name, logfile.MaxMetaSize)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if p.zooKeeper || p.meta || p.dir.Kind == logfile.Deleted || p.dir.Kind == logfile.Stray {
			return
		}
		p.findings.add(Warning, p.path, "partition-metadata", "treats the partition as stray: it renames the directory to …-stray, no longer serves it, and never removes it.", "%s is missing", logfile.PartitionMetadataFile).
			Highwater = "takes the topic's id from the metadata and serves the partition."
		return
	case err != nil:
		p.unreadable(name, err)
		return
	}
	if p.topicID, err = logfile.DecodePartitionMetadata(b); err != nil {
		does := "does not start if the id can't be read. Any other fault takes the whole log directory offline, and the broker stops if it was the last one."
		if id := kafkasPartitionMetadata.FindSubmatch(b); id != nil && utf8.Valid(b) {
			if u, bad := kafka.ParseUUID(string(id[1])); bad == nil && !u.IsZero() {
				p.topicID, does = u, "accepts it anyway, because it ignores the names."
			}
		}
		if neverSynced := !p.clean && !p.meta && p.recoveryPoint <= 0; neverSynced && logfile.IsUnfinishedPartitionMetadata(b) {
			p.findings.add(Warning, name, "partition-metadata", does, "a power failure has left this file of a new log unfinished").
				Highwater = "writes it again at its next start. Let it do so before Kafka starts."
			return
		}
		f := p.findings.add(Error, name, "partition-metadata", does, "%v", err)
		f.Highwater = "treats an empty or incomplete file as missing, because a power failure can cause that. With any other fault the partition stays offline."
		f.WayOut = "if the directory certainly belongs to this topic, write a new file with two lines: version: 0, and topic_id: with the id that kafka-topics --describe shows."
	} else if p.meta && p.topicID != kafka.MetadataTopic {
		f := p.findings.add(Error, name, "topic-id", "does not start.", "it has the id %v, but that of the metadata log is always %v", p.topicID, kafka.MetadataTopic)
		f.Highwater, f.WayOut = "ignores the id.", "remove the file while the node is stopped. The next start writes it again."
	}
}

func (p *partition) readEpochs() {
	name := p.name(logfile.EpochsFile)
	b, err := p.fs.ReadFile(name, logfile.MaxCheckpointSize)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		p.epochsAbsent = true
		return
	case err != nil:
		p.unreadable(name, err)
		return
	}
	p.epochs, err = logfile.DecodeEpochs(b)
	switch {
	case err == nil:
		p.epochsRead = true
	case versionOnly(b):
		f := p.findings.add(Warning, name, "leader-epochs", "treats it as empty. Followers and consumers can't look up where an epoch ends.", "%v", err)
		f.Highwater = "rebuilds it from the batches."
	default:
		f := p.findings.add(Error, name, "leader-epochs", "does not start if a number can't be read. Any other fault takes the whole log directory offline, and the broker stops if it was the last one or has the metadata log. It does not detect entries that are merely out of order.", "%v", err)
		f.Highwater = "rebuilds it from the batches."
		f.WayOut = "remove this file and the clean-shutdown mark, " + logfile.CleanShutdownFile + ", while the broker is stopped. The next start writes a new one."
		if p.tiered {
			f.WayOut = "copy the file from a replica that was in sync. If Kafka rebuilds it from the local segments, it loses the remote records."
		}
	}
}

// versionOnly reports whether a checkpoint file ends after its version. Kafka accepts such a file
// as one without entries.
func versionOnly(b []byte) bool { return string(bytes.TrimRight(b, "\r\n")) == "0" }

// kafkaOnTxnIndex returns what Kafka does about a transaction index at startup, or "" if it accepts
// it. It checks only the version and that no entry ends before the segment.
func kafkaOnTxnIndex(b []byte, base kafka.Offset) string {
	for ; len(b) >= logfile.AbortedEntrySize; b = b[logfile.AbortedEntrySize:] {
		if int16(binary.BigEndian.Uint16(b)) > 0 {
			return "does not start."
		}
		if kafka.Offset(binary.BigEndian.Uint64(b[18:])) < base {
			return "recovers the segment at startup and writes a new index if an entry ends before the segment."
		}
	}
	return ""
}

func (p *partition) readTxnIndexes() {
	for i, s := range p.segments {
		if s.txnIndex == "" {
			continue
		}
		b, err := p.fs.ReadFile(s.txnIndex, math.MaxInt32)
		if err != nil {
			p.unreadable(s.txnIndex, err)
			continue
		}
		p.counts.Bytes += int64(len(b))
		whole := b[:len(b)-len(b)%logfile.AbortedEntrySize]
		if s.aborted, err = logfile.DecodeAbortedPrefix(whole, s.base); err != nil {
			does := kafkaOnTxnIndex(whole, s.base)
			s.badTxnIndex, s.partialAborted = does != "", true
			f := p.findings.add(Warning, s.txnIndex, "txn-index", cmp.Or(does, "rebuilds the index when it recovers the segment."), "%v", err).
				at(int64(len(s.aborted)*logfile.AbortedEntrySize), -1)
			f.Highwater = "recovers the segment at startup, and writes a new index."
			if !p.recovers(i) {
				f.Severity, f.Kafka = Error, "does not detect this. Consumers with read_committed may miss committed records, or see aborted ones."
				f.WayOut = rebuildTxnIndex
			}
		}
		if len(whole) < len(b) {
			f := p.findings.add(Warning, s.txnIndex, "txn-index", "does not detect this. Consumers with read_committed see the transactions in the missing part, unless the segment is recovered.", "its size of %d bytes is not a multiple of %d", len(b), logfile.AbortedEntrySize).
				at(int64(len(whole)), -1)
			f.Highwater = "recovers the segment at startup, and writes a new index."
		}
	}
}

// recovers reports whether Kafka reads and verifies the whole segment at startup.
func (p *partition) recovers(i int) bool { return p.segments[i].recoveredAlone() || p.unflushed(i) }

// recoveredAlone reports whether Kafka recovers the segment when it loads it. That comes before the
// recovery of the log, and keeps the later segments.
func (s *segment) recoveredAlone() bool { return s.offsetIndex == "" || s.badTxnIndex }

// synced returns the offset below which the log is known to have been synced. Highwater truncates
// nothing below it.
func (p *partition) synced() kafka.Offset { return max(p.recoveryPoint, p.newestSnapshot) }

// unflushed reports whether a segment extends beyond the recovery point of a log that was not
// closed cleanly.
func (p *partition) unflushed(i int) bool {
	if p.clean && !p.meta {
		return false
	}
	point := max(p.recoveryPoint, 0)
	if p.meta {
		point = 0 // Kafka has no recovery point for the metadata log
	}
	return i+1 >= len(p.segments) || p.segments[i+1].base > point
}

// segmentSuffix reports whether a name has one of the suffixes that identify segment files in
// Kafka.
func segmentSuffix(name string) bool {
	for _, suffix := range []string{logfile.LogSuffix, logfile.IndexSuffix, logfile.TimeIndexSuffix, logfile.TxnIndexSuffix} {
		if strings.HasSuffix(name, suffix) {
			return true
		}
	}
	return false
}

// checkSegmentList compares the names and sizes of the segments with their list. During a swap that
// has two outcomes, so any entry that matches excuses the others in its range.
func (p *partition) checkSegmentList(active kafka.Offset) {
	name := p.name(logfile.SegmentListFile)
	b, _ := p.fs.ReadFile(name, logfile.MaxCheckpointSize) // an error shows as a wrong checksum
	list, err := logfile.DecodeSegmentList(b)
	if err != nil {
		p.findings.add(Note, name, "segment-list", "removes it at startup.", "the list of segments is damaged: %v", err).Highwater = "adopts the segments as they are."
	}
	var matching, others []logfile.ListedSegment
	for _, e := range list {
		if st, err := p.fs.Stat(p.name(logfile.SegmentName(e.Base, logfile.LogSuffix))); err == nil && st.Size() == e.Size {
			matching = append(matching, e)
		} else if st, err := p.fs.Stat(p.name(logfile.SegmentName(e.Base, logfile.LogSuffix+logfile.SwapSuffix))); err == nil && st.Size() == e.Size {
			matching = append(matching, e)
		} else if e.End > p.logStart && e.Base < active && !p.live {
			others = append(others, e)
		}
	}
	for _, e := range others {
		if !slices.ContainsFunc(matching, func(m logfile.ListedSegment) bool { return m.Base <= e.Base && e.Base < m.End }) {
			f := p.findings.add(Warning, name, "segment-list", "does not detect this.", "the segment with the offsets %d to %d is missing, or has another size than listed", e.Base, e.End-1)
			f.Highwater = "repairs it from another replica, or gives up the offsets that none has."
		}
	}
}

// causeOfDiverged says why the records in a file with this name were saved.
func causeOfDiverged(name string) string {
	switch {
	case strings.HasSuffix(name, storage.EarlyAcksInfix+storage.DivergedSuffix):
		return "as the leader, it may have acknowledged some of them with acks=1"
	case strings.HasSuffix(name, storage.CrashInfix+storage.DivergedSuffix):
		return "after its crash, it could not know whether they were committed"
	case storage.IsCutFile(name):
		return "a promotion has aborted or removed them"
	}
	return "an unclean election or a promotion may have lost them"
}
