package fsck

import (
	"errors"
	"io/fs"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/disk"
	"github.com/highwater/highwater/internal/log/journal"
	"github.com/highwater/highwater/internal/log/ledger"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// logDir contains the state of the check of one log directory, except for its partitions.
type logDir struct {
	fs    vfs.FS
	path  string
	only  string // name of the partition directory, if only a single partition is checked
	state DirState

	noCleaner bool // see Check.NoCleaner

	findings findings
	meta     logfile.Meta
	hasMeta  bool // meta.properties could be read
	// unusableMeta is set if meta.properties has an error that only takes this directory offline.
	unusableMeta bool
	missing      bool // meta.properties is missing
	offsets      map[string]map[kafka.TopicPartition]kafka.Offset
	dirs         []logfile.PartitionDir
	checks       []*partition // in the order of dirs
}

func (d *logDir) name(base string) string { return d.path + "/" + base }

// letRead is the advice for a file that exists but can't be read. Such a file must not be removed.
const letRead = "let the broker's user read the file. If only this user can't read it, run the check as the broker's user."

const metadataDir = kafka.ClusterMetadataTopic + "-0"

// read checks the files at the top level of the directory and lists its partitions.
func (d *logDir) read() error {
	entries, err := d.fs.List(d.path)
	if err != nil {
		return err
	}
	d.state.Path = d.path
	d.offsets = map[string]map[kafka.TopicPartition]kafka.Offset{}
	d.missing = true
	var journalFiles []string
	for _, e := range entries {
		name := e.Name()
		if e.IsDir() {
			d.directory(name)
			continue
		}
		if e.Type()&fs.ModeSymlink != 0 && d.link(e) {
			continue
		}
		if d.only == "" {
			d.state.Files++
		}
		switch name {
		case logfile.LockFile, disk.ReserveFile, storage.BootFile, logfile.RunFile, logfile.ConsoleTokenFile:
		case logfile.MetaFile:
			d.missing = false
			d.readMeta()
		case logfile.CleanShutdownFile:
			d.readCleanShutdown()
		case logfile.RecoveryPointsFile, logfile.HighWatermarksFile, logfile.StartOffsetsFile, logfile.CleanerOffsetsFile:
			d.readOffsets(name)
		case storage.ScrubFile: // a start replaces it if it is damaged
		case ledger.File: // highwater doctor reports its entries, and its damage
		case disk.ProbeFile: // the next probe removes it
		case raftloop.BootstrapFile:
			d.readBootstrap()
		default:
			switch {
			case d.only != "":
			case journal.IsFile(name):
				journalFiles = append(journalFiles, name)
			case strings.HasSuffix(name, ".tmp"):
				d.findings.add(Note, d.name(name), "leftover", "leaves it, and overwrites it when it next replaces the file.", "the unfinished replacement of a small file")
			default:
				d.findings.add(Note, d.name(name), "unknown-file", "ignores it.", "not a file of a log directory")
			}
		}
	}
	if d.missing && d.only == "" {
		d.findings.add(Error, d.path, "meta-properties", "does not start.", "%s is missing: the directory is not formatted", logfile.MetaFile).
			WayOut = "run kafka-storage format if the directory is new. Otherwise restore the file with its old directory.id."
	}
	d.checkLines()
	d.checkJournal(journalFiles)
	return nil
}

func (d *logDir) directory(name string) {
	p, ok := logfile.ParseDirName(name)
	switch {
	case d.only != "":
		if name == d.only && ok {
			d.dirs = append(d.dirs, p)
		}
	case name == logfile.RemoteIndexCacheDir:
		d.findings.add(Note, d.name(name), "remote-index-cache", "uses it as a cache of tiered storage.", "indexes of remote segments, which are not checked")
	case ok:
		d.dirs = append(d.dirs, p)
	case name == logfile.LostAndFoundDir:
		f := d.findings.add(Error, d.name(name), "unknown-dir", "does not start, because it takes this for a partition with a wrong name.", "a directory of the file system, not a partition's")
		f.Highwater = "ignores it."
		f.WayOut = "use a directory inside the file system as the log directory, not its root."
	default:
		f := d.findings.add(Error, d.name(name), "unknown-dir", "does not start.", "its name does not have the form topic-partition")
		f.WayOut = "move the directory elsewhere."
	}
}

func (d *logDir) readMeta() {
	name := d.name(logfile.MetaFile)
	b, err := d.fs.ReadFile(name, logfile.MaxMetaSize)
	if err == nil {
		d.meta, err = logfile.DecodeMeta(b)
	}
	d.unusableMeta = err != nil && !errors.As(err, new(*logfile.VersionError))
	does := "takes the directory offline, and stops if it was the last one or has the metadata log."
	if err == nil && d.meta.Version == 0 && d.meta.NodeID == kafka.NoBroker {
		err, does = errors.New("node ID not found"), "does not start."
	}
	if err != nil {
		f := d.findings.add(Error, name, "meta-properties", does, "%v", err)
		if !d.unusableMeta {
			f.Highwater = "does not start."
		}
		f.WayOut = "write a new one with version=1, the cluster's cluster.id, the node's node.id, and the directory.id that the metadata has for this directory."
		if errors.Is(err, fs.ErrPermission) {
			f.WayOut = letRead
		}
		return
	}
	d.hasMeta = true
	if d.meta.Version == 0 && d.only == "" {
		d.findings.add(Note, name, "meta-properties", "4.x accepts it if the cluster id and node id are right.", "version 0, from a broker that used ZooKeeper")
	}
	if d.meta.DirectoryID.IsReserved() && !d.meta.DirectoryID.IsZero() {
		d.findings.add(Error, name, "meta-properties", "does not start.", "directory.id %s is reserved", d.meta.DirectoryID)
	}
}

func (d *logDir) readCleanShutdown() {
	name := d.name(logfile.CleanShutdownFile)
	b, err := d.fs.ReadFile(name, 1<<16)
	if err != nil {
		d.findings.add(Warning, name, "clean-shutdown", "treats the directory as cleanly shut down.", "cannot be read: %v", err)
		d.state.Clean = true
		return
	}
	d.state.Clean = true
	if logfile.DecodeCleanShutdown(b) < 0 && d.only == "" {
		d.findings.add(Note, name, "clean-shutdown", "treats the directory as cleanly shut down, but can't report the broker epoch to the controller.", "it has no broker epoch, as in versions before Kafka 3.7")
	}
}

func (d *logDir) readOffsets(base string) {
	name := d.name(base)
	b, err := d.fs.ReadFile(name, logfile.MaxCheckpointSize)
	if err == nil {
		var lines int
		d.offsets[base], lines, err = logfile.DecodeOffsetLines(b)
		if n := len(d.offsets[base]); err == nil && n < lines {
			d.findings.add(Warning, name, "checkpoint", "uses the last line of each partition.", "%d lines for %d partitions", lines, n)
		}
	}
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		return
	}
	f := d.findings.add(Error, name, "checkpoint", "takes the whole log directory offline, and stops if it was the last one.", "%v", err)
	f.WayOut = "remove the file while the broker is stopped."
	switch base {
	case logfile.RecoveryPointsFile:
		f.Highwater = "continues without it. After an unclean shutdown it recovers all segments."
	case logfile.StartOffsetsFile:
		f.Highwater = "continues without it. Logs begin at their first segment, so deleted records may return."
		f.WayOut = "remove the file while the broker is stopped. Then delete the records that return with kafka-delete-records."
	case logfile.HighWatermarksFile:
		f.Highwater = "continues without it. Replication determines the high watermarks again."
	case logfile.CleanerOffsetsFile:
		f.Highwater = "continues without it. Logs are compacted from their start again."
	}
	if versionOnly(b) {
		f.Severity, f.Kafka = Warning, "treats it as empty."
	}
	if badNumber(b) {
		switch base {
		case logfile.HighWatermarksFile:
			f.Kafka = "starts, but serves none of its partitions before it is restarted again."
		case logfile.CleanerOffsetsFile:
			f.Kafka = "starts, but does not compact any log."
		default:
			f.Severity, f.Kafka = Warning, "continues without the file."
		}
	}
	if base == logfile.CleanerOffsetsFile && d.noCleaner {
		f.Severity, f.Kafka = Warning, "does not read it while log.cleaner.enable is false."
	}
	if errors.Is(err, fs.ErrPermission) {
		f.WayOut = letRead
	}
}

// badNumber reports whether the first fault in an offset checkpoint is an entry with a number that
// can't be parsed. Kafka handles other faults as failures of the disk, but not this one.
func badNumber(b []byte) bool {
	lines := strings.Split(strings.TrimRight(string(b), "\r\n"), "\n")
	// Kafka decodes the text before it parses any line.
	if !utf8.Valid(b) || len(lines) < 3 || lines[0] != "0" {
		return false
	}
	if _, err := strconv.ParseInt(lines[1], 10, 32); err != nil {
		return false
	}
	for _, l := range lines[2:] {
		f := strings.Fields(l)
		if len(f) != 3 {
			return false
		}
		_, partition := strconv.ParseInt(f[1], 10, 32)
		if _, offset := strconv.ParseInt(f[2], 10, 64); partition != nil || offset != nil {
			return true
		}
	}
	return false
}

func (d *logDir) readBootstrap() {
	name := d.name(raftloop.BootstrapFile)
	_, _, err := raftloop.ReadCheckpoint(d.fs, name, kafka.OffsetAndEpoch{}, func(raftloop.Batch) error { return nil })
	if err != nil && d.only == "" {
		f := d.findings.add(Error, name, "bootstrap", "its controller does not start.", "%v", err)
		f.WayOut = "if the cluster has been started before, remove the file while the node is stopped. The metadata log has all of its records."
		if errors.Is(err, fs.ErrPermission) {
			f.WayOut = letRead
		}
		if b, err := d.fs.ReadFile(name, maxBootstrapSize); err == nil && hasIncompleteBatchAfterFooter(b) {
			f.Kafka, f.Highwater = "ignores the bytes after the footer.", "does not start."
		}
	}
}

// maxBootstrapSize is far more than the features and credentials of a new cluster need.
const maxBootstrapSize = 16 << 20

// hasIncompleteBatchAfterFooter reports whether a snapshot has only intact batches up to its
// footer, and then bytes that Kafka takes for the end of the file.
func hasIncompleteBatchAfterFooter(rest []byte) bool {
	for batches, atFooter := 0, false; ; batches++ {
		b, after, _ := record.Next(rest)
		if b == nil {
			// Kafka ignores the rest of the header if the length exceeds the file.
			tooFew := len(rest) <= record.PeekHeader
			return atFooter && len(rest) > 0 && (tooFew || record.Batch(rest).Size() > len(rest))
		}
		if b.Check() != nil {
			return false
		}
		rest, atFooter = after, b.Control() && batches > 0
	}
}

// checkLines reports checkpoint entries for partitions that are not in this directory.
func (d *logDir) checkLines() {
	if d.only != "" {
		return
	}
	here := map[kafka.TopicPartition]bool{}
	for _, p := range d.dirs {
		if p.Kind == logfile.Current || p.Kind == logfile.Future {
			here[p.Partition] = true
		}
	}
	for base, offsets := range d.offsets {
		gone := 0
		var one string
		for tp := range offsets {
			if !here[tp] {
				gone++
				if one == "" || tp.String() < one {
					one = tp.String()
				}
			}
		}
		if gone > 0 {
			d.findings.add(Note, d.name(base), "checkpoint", "drops them when it next writes the file.", "%s of partitions that are not in this directory, such as %s", plural(gone, "line"), one)
		}
	}
}

// offset returns a partition's offset in a checkpoint or -1.
func (d *logDir) offset(base string, tp kafka.TopicPartition) kafka.Offset {
	if o, ok := d.offsets[base][tp]; ok {
		return o
	}
	return -1
}

// partition prepares the check of one partition.
func (d *logDir) partition(dir logfile.PartitionDir) *partition {
	p := &partition{
		fs: d.fs, path: d.name(dir.Name), dir: dir, meta: dir.Name == metadataDir,
		clean: d.state.Clean, zooKeeper: d.hasMeta && d.meta.Version == 0,
		recoveryPoint: -1, logStart: -1, highWatermark: -1, dirty: -1,
	}
	// Kafka writes no checkpoint entry for the metadata log and ignores the one written by
	// Highwater.
	p.recoveryPoint = d.offset(logfile.RecoveryPointsFile, dir.Partition)
	if !p.meta {
		// As in Kafka, the -future and -stray directories of a partition use the same entries as
		// the partition itself.
		p.logStart = d.offset(logfile.StartOffsetsFile, dir.Partition)
		p.highWatermark = d.offset(logfile.HighWatermarksFile, dir.Partition)
		p.dirty = d.offset(logfile.CleanerOffsetsFile, dir.Partition)
	}
	return p
}
