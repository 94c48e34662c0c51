package fsck

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/testkit/fixture"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// unpack copies the files of an archive that start with one of the prefixes into an in-memory file
// system, under the same names.
func unpack(t testing.TB, name string, prefixes ...string) *memfs.FS {
	t.Helper()
	m := memfs.New()
	for file, data := range fixture.Archive(t, name) {
		if slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(file, p+"/") }) {
			if index := path.Ext(file); len(data) > 5<<20 && (index == ".index" || index == ".timeindex") {
				// The file was preallocated, so it contains only zeros, a fraction of which is
				// sufficient here.
				data = data[:1<<20-1<<20%24]
			}
			putFile(t, m, file, data)
		}
	}
	return m
}

func putFile(t testing.TB, m *memfs.FS, file string, data []byte) {
	t.Helper()
	err := m.MkdirAll(path.Dir(file))
	if err == nil {
		err = m.RemoveAll(file)
	}
	var f vfs.File
	if err == nil {
		f, err = m.Create(file)
	}
	if err == nil {
		_, err = f.WriteAt(data, 0)
		err = errors.Join(err, f.Sync(), f.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
}

func getFile(t testing.TB, m *memfs.FS, file string) []byte {
	t.Helper()
	b, err := m.ReadFile(file, 1<<30)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// runCheck checks directories in memory, verifying that the check only reads.
func runCheck(t testing.TB, m *memfs.FS, paths ...string) *Report {
	t.Helper()
	m.SetFault(func(op memfs.Op) error {
		if op.Kind.Changes() || op.Kind == memfs.OpLock {
			t.Errorf("fsck does %v on %s", op.Kind, op.Name)
		}
		return nil
	})
	defer m.SetFault(nil)
	c := &Check{FS: m, Paths: paths, Workers: 2, Deep: true, NodeID: kafka.NoBroker}
	r, err := c.Run()
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func textOf(r *Report, least Severity) string {
	var b strings.Builder
	r.WriteText(&b, least, false)
	return b.String()
}

func (r *Report) partition(name string) *Forecast {
	for _, p := range r.Partitions {
		if path.Base(p.Partition) == name {
			return p
		}
	}
	return &Forecast{TruncatedTo: -2}
}

// has reports whether there is a finding of the given kind about a file.
func (r *Report) has(file, check string, s Severity) bool {
	return slices.ContainsFunc(r.Findings, func(f *Finding) bool {
		return f.File == file && f.Check == check && f.Severity == s
	})
}

// TestArchives checks every directory that Kafka left after a clean shutdown. There should be no
// errors, and each partition should have the offsets that Kafka reports.
func TestArchives(t *testing.T) {
	for _, c := range []struct {
		archive, node string
		dirs          []string
		offsets       string // the offsets reported by Kafka, in the archive's .expect
		notes         int
	}{
		{"single-4.4", "1", []string{"data"}, "offsets.jsonl", 3},
		{"single-4.4-unclean", "1", []string{"data"}, "offsets.jsonl", 1},
		{"jbod-4.4", "1", []string{"a", "b"}, "offsets.jsonl", 1},
		{"tiered-local-4.4", "1", []string{"data"}, "offsets.jsonl", 2},
		{"tiered-local-4.4", "2", []string{"data"}, "", 2},
		{"cluster-4.4", "1", []string{"data"}, "", 0},
		{"cluster-4.4", "2", []string{"data"}, "", 7},
		{"cluster-4.4", "3", []string{"data"}, "", 1},
		{"cluster-4.4-formatted", "1", []string{"data"}, "", 1},
		{"formatted-4.4", "standalone", []string{"data"}, "", 1},
		{"formatted-4.4", "release-3.3-IV3", []string{"data"}, "", 1},
		{"formatted-4.4", "broker", []string{"data"}, "", 0},
		{"3.9.2-single", "1", []string{"data"}, "own/offsets.jsonl", 1},
		{"3.9.2-migrated", "1", []string{"data"}, "own/offsets.jsonl", 1},
		{"3.9.2-migrated", "3000", []string{"data"}, "", 0},
		{"3.9.2-zookeeper", "1", []string{"data"}, "", 2},
		{"3.3.2-single", "1", []string{"data"}, "own/offsets.jsonl", 2},
	} {
		t.Run(c.archive+"/"+c.node, func(t *testing.T) {
			t.Parallel()
			var paths []string
			for _, d := range c.dirs {
				paths = append(paths, c.node+"/"+d)
			}
			r := runCheck(t, unpack(t, c.archive, paths...), paths...)
			if r.Errors > 0 || r.Warnings > 0 || r.Notes != c.notes {
				t.Errorf("%d errors, %d warnings, %d notes instead of %d:\n%s", r.Errors, r.Warnings, r.Notes, c.notes, textOf(r, Note))
			}
			if c.offsets == "" {
				return
			}
			compared := 0
			type said struct {
				T        string
				P        int32
				Earliest []json.Number
				Latest   []json.Number
			}
			for _, s := range fixture.Lines[said](t, "data/"+c.archive+".expect/"+c.offsets) {
				if kafka.IsInternalTopic(s.T) {
					continue // the log has grown since then
				}
				name := fmt.Sprintf("%s-%d", s.T, s.P)
				p := r.partition(name)
				if fmt.Sprint(p.StartOffset) != string(s.Earliest[0]) || fmt.Sprint(p.EndOffset) != string(s.Latest[0]) {
					t.Errorf("%s: offsets %d to %d, and Kafka says %s to %s", name, p.StartOffset, p.EndOffset, s.Earliest[0], s.Latest[0])
				}
				compared++
			}
			if compared < 3 {
				t.Errorf("only %d partitions compared", compared)
			}
		})
	}
}

func TestStartKeepsRemoteRecords(t *testing.T) {
	logs := runCheck(t, unpack(t, "tiered-local-4.4", "1/data"), "1/data").Highwater.logs()
	for name, want := range map[string]int64{"plain-0": 0, "trimmed-0": 72} {
		if l := logs["1/data/"+name]; l == nil || l.StartOffset != want {
			t.Errorf("%s: got %+v, want the start %d", name, l, want)
		}
	}
}

// kafkaRecovery contains what Kafka logged about a recovery.
type kafkaRecovery struct {
	recovered map[string][]int64 // by partition
	truncated map[string]int64
	stray     []string
}

func readKafkaRecovery(t *testing.T, archive string) kafkaRecovery {
	t.Helper()
	r := kafkaRecovery{recovered: map[string][]int64{}, truncated: map[string]int64{}}
	number := func(s string) int64 {
		n, err := strconv.ParseInt(s, 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	unflushed := regexp.MustCompile(`partition=(\S+), dir=\S+\] Recovering unflushed segment (\d+)\.`)
	corruption := regexp.MustCompile(`partition=(\S+), dir=\S+\] Corruption found in segment (\d+), truncating to offset (\d+)`)
	stray := regexp.MustCompile(`Log in \S+/(\S+) marked stray`)
	for _, line := range strings.Split(string(fixture.Read(t, "data/"+archive+".expect/recovery.log")), "\n") {
		if m := unflushed.FindStringSubmatch(line); m != nil && !slices.Contains(r.recovered[m[1]], number(m[2])) {
			r.recovered[m[1]] = append(r.recovered[m[1]], number(m[2]))
		}
		if m := corruption.FindStringSubmatch(line); m != nil {
			r.truncated[m[1]] = number(m[3])
		}
		if m := stray.FindStringSubmatch(line); m != nil {
			r.stray = append(r.stray, m[1])
		}
	}
	if len(r.recovered) < 10 {
		t.Fatalf("recovery.log tells of %d partitions", len(r.recovered))
	}
	return r
}

func fileSizes(t *testing.T, archive, file string) map[string]int64 {
	t.Helper()
	out := map[string]int64{}
	for _, l := range strings.Split(strings.TrimSpace(string(fixture.Read(t, "data/"+archive+".expect/"+file))), "\n") {
		f := strings.Split(l, "\t")
		n, err := strconv.ParseInt(f[1], 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		out[f[0]] = n
	}
	return out
}

// compareForecast compares a forecast with what Kafka actually did.
func compareForecast(t *testing.T, archive string, r *Report) {
	t.Helper()
	did := readKafkaRecovery(t, archive)
	before, after := fileSizes(t, archive, "files-before.tsv"), fileSizes(t, archive, "files-after.tsv")
	seen := 0
	for _, p := range r.Partitions {
		name := path.Base(p.Partition)
		if !slices.Equal(p.Recovers, did.recovered[name]) {
			t.Errorf("%s: forecast recovers %v, and Kafka recovered %v", name, p.Recovers, did.recovered[name])
		}
		truncated, ok := did.truncated[name]
		if !ok {
			truncated = -1
		}
		if p.TruncatedTo != truncated {
			// Kafka doesn't log the truncation of a segment if the bad end was already removed
			// while its indexes were rebuilt.
			var cut int64
			for file, size := range before {
				if path.Dir(file) == "1/data/"+name && strings.HasSuffix(file, ".log") {
					cut += size - after[file]
				}
			}
			if ok || cut != p.TruncatedBytes {
				t.Errorf("%s: forecast truncates to %d (%d bytes), and Kafka truncated to %d (%d bytes)", name, p.TruncatedTo, p.TruncatedBytes, truncated, cut)
			}
		}
		if p.Stray != slices.Contains(did.stray, name) {
			t.Errorf("%s: forecast stray %v, and Kafka's strays are %v", name, p.Stray, did.stray)
		}
		if p.TruncatedBytes > 0 && name != metadataDir {
			for file, size := range before {
				if path.Dir(file) == "1/data/"+name && strings.HasSuffix(file, fmt.Sprintf("%d.log", p.Recovers[len(p.Recovers)-1])) && after[file] != size-p.TruncatedBytes {
					t.Errorf("%s: forecast cuts %d bytes off %s, and Kafka left %d of %d", name, p.TruncatedBytes, file, after[file], size)
				}
			}
		}
		seen++
	}
	if seen != len(did.recovered) {
		t.Errorf("%d partitions in the forecast, %d in recovery.log", seen, len(did.recovered))
	}
}

// TestUnclean checks the directory of a killed broker and compares the forecast with what Kafka
// actually did.
func TestUnclean(t *testing.T) {
	r := runCheck(t, unpack(t, "single-4.4-unclean", "1/data"), "1/data")
	compareForecast(t, "single-4.4-unclean", r)
}

// TestDamage checks a directory with known damage. The check should find all of it, and the
// forecast should match what Kafka did.
func TestDamage(t *testing.T) {
	r := runCheck(t, unpack(t, "single-4.4-torn", "1/data"), "1/data")
	compareForecast(t, "single-4.4-torn", r)
	kinds := map[string][]string{ // first words of the damage → checks and severities
		"truncated inside the last batch":             {"torn-batch", "error"},
		"one bit flipped in the last batch":           {"batch-crc", "error"},
		"4096 zero bytes appended":                    {"zero-tail", "warning"},
		"removed":                                     {"index-missing", "warning"},
		"48 random bytes over the start":              {"index", "warning"},
		"truncated to 29 bytes":                       {"index", "warning"},
		"one bit of the checksum flipped":             {"producer-snapshot", "warning"},
		"truncated to 45 bytes":                       {"txn-index", "warning"},
		"777 random bytes appended":                   {"no-batch", "error"},
		"left behind by a cleaner that died":          {"leftover", "note"},
		"left behind by a deletion that died":         {"leftover", "note"},
		"an epoch that starts beyond the end":         {"leader-epochs", "warning"},
		"a high watermark beyond the end":             {"checkpoint", "warning"},
		"a batch without its last 7 bytes appended":   {"torn-batch", "error"},
		"a partition of a topic that the metadata do": {"stray", "warning"},
	}
	lines := strings.Split(strings.TrimSpace(string(fixture.Read(t, "data/single-4.4-torn.expect/damage.tsv"))), "\n")
	if len(lines) < 19 {
		t.Fatalf("%d pieces of damage", len(lines))
	}
	for _, l := range lines {
		f := strings.Split(l, "\t")
		var want []string
		for words, k := range kinds {
			if strings.HasPrefix(f[0], words) {
				want = k
			}
		}
		found := slices.ContainsFunc(r.Findings, func(x *Finding) bool {
			if want == nil || x.Check != want[0] || x.Severity.String() != want[1] {
				return false
			}
			dir, base := path.Split(f[1])
			switch want[0] {
			case "index-missing":
				return path.Dir(x.File)+"/" == dir && strings.HasPrefix(x.Text, base+" is missing")
			case "leftover":
				// One finding covers all files of a kind, and names the first one.
				return path.Dir(x.File)+"/" == dir && path.Ext(x.File) == path.Ext(base)
			}
			return x.File == f[1]
		})
		if !found {
			t.Errorf("not found: %s", l)
		}
		if len(f) > 2 && want != nil && want[1] == "error" {
			if m := regexp.MustCompile(`(?:at|at byte) (\d+)`).FindStringSubmatch(f[2]); m != nil && want[0] == "torn-batch" {
				if !slices.ContainsFunc(r.Findings, func(x *Finding) bool { return x.File == f[1] && fmt.Sprint(x.Position) == m[1] }) {
					t.Errorf("not at its place: %s", l)
				}
			}
		}
	}
	// Only the damage and its consequences may be reported.
	for _, x := range r.Findings {
		if x.Severity == Error && !strings.Contains(string(fixture.Read(t, "data/single-4.4-torn.expect/damage.tsv")), x.File) {
			t.Errorf("an error in a file that was not damaged: %s: %s", x.File, x.Text)
		}
	}
	if r.Errors != 5 {
		t.Errorf("%d errors instead of 5:\n%s", r.Errors, textOf(r, Error))
	}
}

// TestFaults introduces one fault at a time into directories closed cleanly.
func TestFaults(t *testing.T) {
	const a, b = "1/a", "1/b"
	var m *memfs.FS
	edit := func(file string, change func([]byte) []byte) {
		putFile(t, m, file, change(slices.Clone(getFile(t, m, file))))
	}
	replace := func(file, old, new string) {
		edit(file, func(b []byte) []byte {
			if !bytes.Contains(b, []byte(old)) {
				t.Fatalf("%s has no %q: %q", file, old, b)
			}
			return bytes.ReplaceAll(b, []byte(old), []byte(new))
		})
	}
	put := func(file, data string) { putFile(t, m, file, []byte(data)) }
	remove := func(file string) {
		if err := m.RemoveAll(file); err != nil {
			t.Fatal(err)
		}
	}
	copyDir := func(from, to string) {
		entries, err := m.List(from)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range entries {
			putFile(t, m, to+"/"+e.Name(), getFile(t, m, from+"/"+e.Name()))
		}
	}
	// Partitions of the archive with a log, and its files.
	unpack(t, "jbod-4.4", a, b)
	var log string
	for file, data := range fixture.Archive(t, "jbod-4.4") {
		if strings.HasPrefix(file, b+"/") && strings.HasSuffix(file, ".log") && !strings.Contains(file, "__") && !strings.Contains(file, "-future") && len(data) > 50000 && (log == "" || file < log) {
			log = file
		}
	}
	if log == "" {
		t.Fatal("no log")
	}
	part := path.Dir(log)
	name := path.Base(part)
	seg := strings.TrimSuffix(log, ".log")
	tp, _ := kafka.ParseTopicPartition(name)
	firstBatch := func(d []byte) int { return record.Batch(d).Size() }

	for _, c := range []struct {
		what   string
		change func()
		file   string
		check  string
		want   Severity
		kafka  string // part of the text about Kafka
	}{
		{"a directory's node id differs", func() { replace(b+"/meta.properties", "node.id=1", "node.id=2") }, b + "/meta.properties", "meta-properties", Error, "does not start"},
		{"a cluster id differs", func() { replace(b+"/meta.properties", "cluster.id=", "cluster.id=x") }, b + "/meta.properties", "meta-properties", Error, "does not start"},
		{"a directory id twice", func() { put(b+"/meta.properties", string(getFile(t, m, a+"/meta.properties"))) }, b + "/meta.properties", "meta-properties", Error, "does not start"},
		{"no meta.properties", func() { remove(b + "/meta.properties") }, b, "meta-properties", Error, "does not start"},
		{"a bad meta.properties", func() { replace(b+"/meta.properties", "version=1", "version=9") }, b + "/meta.properties", "meta-properties", Error, "offline"},
		{"a directory that is no partition", func() { put(b+"/backup/x", "") }, b + "/backup", "unknown-dir", Error, "does not start"},
		{"lost+found", func() { put(b+"/lost+found/x", "") }, b + "/lost+found", "unknown-dir", Error, "does not start"},
		{"a listed segment of another size", func() {
			put(part+"/"+logfile.SegmentName(1<<20, logfile.LogSuffix), "")
			put(part+"/"+logfile.SegmentListFile, string(logfile.EncodeSegmentList([]logfile.ListedSegment{{End: 1 << 20, Size: 7}})))
		}, part + "/" + logfile.SegmentListFile, "segment-list", Warning, "does not detect"},
		{"a file that is none of ours", func() { put(b+"/README", "") }, b + "/README", "unknown-file", Note, "ignores"},
		{"a checkpoint of a newer version", func() { edit(b+"/recovery-point-offset-checkpoint", func(d []byte) []byte { d[0] = '1'; return d }) }, b + "/recovery-point-offset-checkpoint", "checkpoint", Error, "offline"},
		{"a checkpoint of one byte", func() { put(b+"/recovery-point-offset-checkpoint", "0") }, b + "/recovery-point-offset-checkpoint", "checkpoint", Warning, "as empty"},
		{"an epoch history of one byte", func() { put(part+"/leader-epoch-checkpoint", "0") }, part + "/leader-epoch-checkpoint", "leader-epochs", Warning, "as empty"},
		{"a checkpoint with a line too few", func() { replace(b+"/replication-offset-checkpoint", "0\n", "0\n9") }, b + "/replication-offset-checkpoint", "checkpoint", Error, "offline"},
		{"a high watermark beyond the end", func() {
			edit(b+"/replication-offset-checkpoint", func(d []byte) []byte {
				return regexp.MustCompile(`(?m)^`+tp.Topic+` `+fmt.Sprint(tp.Partition)+` \d+$`).ReplaceAll(d, []byte(tp.Topic+" "+fmt.Sprint(tp.Partition)+" 99999"))
			})
		}, b + "/replication-offset-checkpoint", "checkpoint", Error, "high watermark"},
		{"a log start beyond the end", func() {
			put(b+"/log-start-offset-checkpoint", fmt.Sprintf("0\n1\n%s %d 99999\n", tp.Topic, tp.Partition))
		}, b + "/log-start-offset-checkpoint", "checkpoint", Error, "removes all segments"},
		{"a line twice", func() { put(b+"/cleaner-offset-checkpoint", "0\n2\nx 0 1\nx 0 2\n") }, b + "/cleaner-offset-checkpoint", "checkpoint", Warning, "last line"},
		{"a partition in both directories", func() { copyDir(part, a+"/"+name) }, part, "duplicate", Error, "does not start"},
		{"a partition is not there", func() { remove(part) }, b, "absent", Error, "lost"},
		{"the first segment is not there", func() {
			put(part+"/00000000000000000300.log", "")
			remove(log)
		}, part + "/leader-epoch-checkpoint", "leader-epochs", Warning, "before the log's start"},
		{"a log with a name that is no number", func() { put(part+"/abc.log", "") }, part + "/abc.log", "unknown-file", Error, "does not start"},
		{"an empty meta.properties", func() { put(b+"/meta.properties", "") }, b + "/meta.properties", "meta-properties", Error, "does not start"},
		{"a metadata log that is gone", func() {
			remove(a + "/__cluster_metadata-0")
			put(a+"/recovery-point-offset-checkpoint", "0\n1\n__cluster_metadata 0 40\n")
		}, a + "/__cluster_metadata-0", "metadata-lost", Error, "renames"},
		{"a metadata log that is empty", func() {
			put(a+"/recovery-point-offset-checkpoint", "0\n1\n__cluster_metadata 0 40\n")
			put(a+"/__cluster_metadata-0/00000000000000000000.log", "")
		}, a + "/recovery-point-offset-checkpoint", "checkpoint", Error, "lost"},
		{"a segment is not there", func() { remove(log) }, part, "no-segment", Error, "empty segment"},
		{"a log without its second half", func() { edit(log, func(d []byte) []byte { return d[:len(d)/2] }) }, log, "torn-batch", Error, "appends after"},
		{"a recovery point beyond the end", func() { edit(log, func(d []byte) []byte { return d[:firstBatch(d)] }) }, b + "/recovery-point-offset-checkpoint", "checkpoint", Error, "lost"},
		{"a batch is missing", func() { edit(log, func(d []byte) []byte { return d[firstBatch(d):] }) }, log, "gap", Warning, "skip the gap"},
		{"a segment that was set aside", func() { put(seg+".log.aside.2", "x") }, log + ".aside.2", "aside", Warning, "ignores"},
		{"a batch twice", func() { edit(log, func(d []byte) []byte { return append(d[:firstBatch(d):firstBatch(d)], d...) }) }, log, "batch-order", Error, "does not detect this"},
		{"a batch with a wrong checksum", func() { edit(log, func(d []byte) []byte { d[100] ^= 4; return d }) }, log, "batch-crc", Error, "can't read past"},
		{"a batch of a lower leader epoch", func() {
			edit(log, func(d []byte) []byte { record.Batch(d).SetPartitionLeaderEpoch(7); return d })
		}, log, "batch-epoch", Warning, "serves the records"},
		{"a lower leader epoch that the history lacks", func() {
			edit(log, func(d []byte) []byte {
				record.Batch(d).SetPartitionLeaderEpoch(7)
				record.Batch(d[firstBatch(d):]).SetPartitionLeaderEpoch(6)
				return d
			})
		}, log, "batch-epoch", Error, "does not detect this"},
		{"a count that the records do not have", func() {
			edit(log, func(d []byte) []byte {
				x := record.Batch(d[:firstBatch(d)])
				d[57+3]++
				d[23+3]++
				x.SetCRC()
				return d
			})
		}, log, "records", Error, "read the records"},
		{"a batch of a later format", func() { edit(log, func(d []byte) []byte { d[16] = 3; return d }) }, log, "batch-magic", Error, "as one of magic 2"},
		{"zeros behind the log", func() { edit(log, func(d []byte) []byte { return append(d, make([]byte, 8192)...) }) }, log, "zero-tail", Error, "does not start"},
		{"no offset index", func() { remove(seg + ".index") }, log, "index-missing", Warning, "recovers"},
		{"no time index", func() { remove(seg + ".timeindex") }, log, "index-missing", Warning, "empty one"},
		{"a wrong entry in the offset index", func() { edit(seg+".index", func(d []byte) []byte { d[7] ^= 1; return d }) }, seg + ".index", "index", Error, "does not detect this"},
		{"a cut offset index", func() { edit(seg+".index", func(d []byte) []byte { return d[:len(d)-3] }) }, seg + ".index", "index", Error, "does not detect this"},
		{"an offset index of more than the log", func() { edit(seg+".index", func(d []byte) []byte { return append(d, 0x7f, 1, 1, 1, 0x7f, 1, 1, 1) }) }, seg + ".index", "index", Error, "get the offsets of old ones"},
		{"a wrong entry in the time index", func() { edit(seg+".timeindex", func(d []byte) []byte { d[7] ^= 1; return d }) }, seg + ".timeindex", "index", Error, "Retention"},
		{"a time index without its end", func() { edit(seg+".timeindex", func(d []byte) []byte { return d[:len(d)-12] }) }, seg + ".timeindex", "index", Warning, "Retention"},
		{"an index with room ahead", func() { edit(seg+".timeindex", func(d []byte) []byte { return append(d, make([]byte, 120)...) }) }, seg + ".timeindex", "index-zeros", Warning, "1970"},
		{"an index without a log", func() { put(part+"/00000000000000099999.index", "") }, part + "/00000000000000099999.index", "orphan-index", Warning, "removes"},
		{"no partition.metadata", func() { remove(part + "/partition.metadata") }, part, "partition-metadata", Warning, "stray"},
		{"other names in partition.metadata", func() { put(part+"/partition.metadata", "ersion: 0\ntopic_id: JEXY6aqzQY-32P5TStzaFg") }, part + "/partition.metadata", "partition-metadata", Error, "accepts it anyway"},
		{"invalid UTF-8 in partition.metadata", func() { put(part+"/partition.metadata", "version: 0\nt\xefpic_id: JEXY6aqzQY-32P5TStzaFg") }, part + "/partition.metadata", "partition-metadata", Error, "offline"},
		{"invalid UTF-8 in the high watermarks", func() { put(a+"/replication-offset-checkpoint", "0\n1\nt 0 2\xff\n") }, a + "/replication-offset-checkpoint", "checkpoint", Error, "offline"},
		{"an empty partition.metadata of a synced log", func() { put(part+"/partition.metadata", "") }, part + "/partition.metadata", "partition-metadata", Error, "does not start"},
		{"an empty partition.metadata of a new log, after a crash", func() {
			remove(path.Dir(part) + "/" + logfile.CleanShutdownFile)
			put(part+"/partition.metadata", "")
			remove(path.Dir(part) + "/" + logfile.RecoveryPointsFile)
		}, part + "/partition.metadata", "partition-metadata", Warning, "does not start"},
		{"a bad partition.metadata", func() { put(part+"/partition.metadata", "version: 7\ntopic_id: x") }, part + "/partition.metadata", "partition-metadata", Error, "offline"},
		{"another topic's id", func() {
			put(part+"/partition.metadata", string(getFile(t, m, a+"/__consumer_offsets-0/partition.metadata")))
		}, part, "topic-id", Error, "leaves it offline"},
		{"nobody's id", func() { put(part+"/partition.metadata", "version: 0\ntopic_id: "+kafka.UUID{1, 2, 3}.String()) }, part, "stray", Warning, "-stray"},
		{"a bad number in the high watermarks", func() { put(a+"/replication-offset-checkpoint", "0\n1\nt 0 2<8\n") }, a + "/replication-offset-checkpoint", "checkpoint", Error, "serves none"},
		{"a bad number in the cleaner's offsets", func() { put(a+"/cleaner-offset-checkpoint", "0\n1\nt x 2\n") }, a + "/cleaner-offset-checkpoint", "checkpoint", Error, "compact"},
		{"a bad number in the recovery points", func() { put(a+"/recovery-point-offset-checkpoint", "0\n1\nt 0 -\n") }, a + "/recovery-point-offset-checkpoint", "checkpoint", Warning, "without the file"},
		{"a bad line in the recovery points", func() { put(a+"/recovery-point-offset-checkpoint", "0\n1\nt 0\n") }, a + "/recovery-point-offset-checkpoint", "checkpoint", Error, "offline"},
		{"no leader epochs", func() { remove(part + "/leader-epoch-checkpoint") }, part, "leader-epochs", Warning, "without a history"},
		{"bad leader epochs", func() { put(part+"/leader-epoch-checkpoint", "0\n1\nx y\n") }, part + "/leader-epoch-checkpoint", "leader-epochs", Error, "offline"},
		{"other leader epochs", func() { put(part+"/leader-epoch-checkpoint", "0\n1\n5 0\n") }, part + "/leader-epoch-checkpoint", "leader-epochs", Warning, "does not detect this"},
		{"an unfinished compaction", func() { put(part+"/00000000000000000000.log.cleaned", "abc") }, part + "/00000000000000000000.log.cleaned", "leftover", Note, "removes"},
		{"a compaction whose last step is missing", func() { put(log+".swap", string(getFile(t, m, log))) }, log + ".swap", "leftover", Note, "renames it"},
		{"a swap of an unfinished split", func() { put(log+".swap", string(getFile(t, m, log))); put(log+".cleaned", "") }, log + ".swap", "leftover", Note, "removes"},
		{"a bad quorum-state", func() { put(a+"/__cluster_metadata-0/quorum-state", "{}") }, a + "/__cluster_metadata-0/quorum-state", "quorum-state", Error, "does not start"},
		{"a huge quorum-state", func() { put(a+"/__cluster_metadata-0/quorum-state", strings.Repeat("\x00", 2<<20)) }, a + "/__cluster_metadata-0/quorum-state", "quorum-state", Error, "does not start"},
		{"invalid UTF-8 after quorum-state", func() {
			edit(a+"/__cluster_metadata-0/quorum-state", func(d []byte) []byte { return append(d, 0xff) })
		}, a + "/__cluster_metadata-0/quorum-state", "quorum-state", Error, "does not start"},
		{"another id of the metadata log", func() {
			put(a+"/__cluster_metadata-0/partition.metadata", "version: 0\ntopic_id: JEXY6aqzQY-32P5TStzaFg")
		}, a + "/__cluster_metadata-0/partition.metadata", "topic-id", Error, "does not start"},
		{"no quorum-state", func() { remove(a + "/__cluster_metadata-0/quorum-state") }, a + "/__cluster_metadata-0", "quorum-state", Warning, "vote"},
		{"an epoch behind the log's", func() {
			edit(a+"/__cluster_metadata-0/quorum-state", func(d []byte) []byte {
				return regexp.MustCompile(`"leaderEpoch":\d+`).ReplaceAll(d, []byte(`"leaderEpoch":0`))
			})
		}, a + "/__cluster_metadata-0/quorum-state", "quorum-state", Warning, "log's epoch"},
		{"a bad snapshot of the metadata", func() {
			edit(a+"/__cluster_metadata-0/00000000000000000000-0000000000.checkpoint", func(d []byte) []byte { d[80] ^= 1; return d })
		}, a + "/__cluster_metadata-0/00000000000000000000-0000000000.checkpoint", "metadata-snapshot", Error, "stops"},
		{"a snapshot that was not finished", func() { put(a+"/__cluster_metadata-0/00000000000000000012-0000000001-7.checkpoint.part", "") }, a + "/__cluster_metadata-0/00000000000000000012-0000000001-7.checkpoint.part", "leftover", Note, "removes"},
		{"a metadata log in two directories", func() { copyDir(a+"/__cluster_metadata-0", b+"/__cluster_metadata-0") }, b + "/__cluster_metadata-0", "metadata-place", Error, "does not start"},
		{"a metadata log without its beginning", func() {
			copyDir(a+"/__cluster_metadata-0", a+"/x")
			remove(a + "/__cluster_metadata-0")
			for _, e := range []string{".log", ".index", ".timeindex"} {
				put(a+"/__cluster_metadata-0/00000000000000000001"+e, string(getFile(t, m, a+"/x/00000000000000000000"+e)))
			}
			remove(a + "/x")
		}, a + "/__cluster_metadata-0", "metadata-start", Error, "does not start"},
		{"a file half replaced", func() { put(b+"/recovery-point-offset-checkpoint.tmp", "0\n") }, b + "/recovery-point-offset-checkpoint.tmp", "leftover", Note, "overwrites"},
		{"a snapshot without numbers", func() { put(a+"/__cluster_metadata-0/bootstrap.checkpoint", "") }, a + "/__cluster_metadata-0/bootstrap.checkpoint", "unknown-file", Error, "does not start"},
		{"an incomplete batch after bootstrap.checkpoint", func() {
			b := fixture.Archive(t, "3.9.2-single")["1/data/bootstrap.checkpoint"]
			put(a+"/bootstrap.checkpoint", string(b)+strings.Repeat("x", 40))
		}, a + "/bootstrap.checkpoint", "bootstrap", Error, "ignores the bytes"},
		{"zeros after bootstrap.checkpoint", func() {
			put(a+"/bootstrap.checkpoint", string(fixture.Archive(t, "3.9.2-single")["1/data/bootstrap.checkpoint"])+strings.Repeat("\x00", 40))
		}, a + "/bootstrap.checkpoint", "bootstrap", Error, "does not start"},
		{"a bad bootstrap.checkpoint", func() { put(a+"/bootstrap.checkpoint", "x") }, a + "/bootstrap.checkpoint", "bootstrap", Error, "does not start"},
	} {
		t.Run(c.what, func(t *testing.T) {
			m = unpack(t, "jbod-4.4", a, b)
			c.change()
			r := runCheck(t, m, a, b)
			for _, f := range r.Findings {
				if f.File == c.file && f.Check == c.check && f.Severity == c.want && strings.Contains(f.Kafka, c.kafka) {
					return
				}
			}
			t.Errorf("no %v %s about %s in\n%s", c.want, c.check, c.file, textOf(r, Note))
		})
	}
}

// A replica that has moved leaves only its saved records behind, and may return to that directory.
func TestStrayWithoutSegments(t *testing.T) {
	const stray = "1/data/stream-2.0123456789abcdef0123456789abcdef-stray"
	m := unpack(t, "single-4.4-torn", "1/data")
	if err := m.Mkdir(stray); err != nil {
		t.Fatal(err)
	}
	putFile(t, m, stray+"/00000000000000000003.to-4.epoch-1.acks-1.diverged", nil)
	for _, f := range runCheck(t, m, "1/data").Findings {
		if strings.HasPrefix(f.File, stray) && (f.Severity != Note || strings.Contains(f.Text, "with offsets")) {
			t.Errorf("%+v", f)
		}
	}
}

// Kafka ignores the names in partition.metadata, so it finds the partition's topic.
func TestOtherNamesInPartitionMetadata(t *testing.T) {
	const file = "1/data/stream-2/partition.metadata"
	m := unpack(t, "single-4.4-torn", "1/data")
	putFile(t, m, file, getFile(t, m, file)[1:])
	if p := runCheck(t, m, "1/data").partition("stream-2"); p.Stray || p.EndOffset == 0 {
		t.Errorf("the forecast is %+v", p)
	}
}

// TestBitFlips flips bits in every kind of file. The check should never fail and should find every
// change covered by a checksum or an exact rule.
func TestBitFlips(t *testing.T) {
	m := unpack(t, "single-4.4", "1/data")
	var files []string
	for file, data := range fixture.Archive(t, "single-4.4") {
		if strings.HasPrefix(file, "1/data/") && len(data) > 0 && !strings.HasSuffix(file, ".deleted") && !strings.Contains(file, "-delete/") {
			files = append(files, file)
		}
	}
	slices.Sort(files)
	byKind := map[string][]string{}
	for _, f := range files {
		kind := path.Ext(f)
		if kind == "" || kind == ".metadata" || kind == ".properties" || kind == ".kafka_cleanshutdown" {
			kind = path.Base(f)
		}
		if strings.Contains(f, metadataDir) {
			kind = "metadata " + kind
		}
		byKind[kind] = append(byKind[kind], f)
	}
	rng := rand.New(rand.NewPCG(1, 2))
	before := runCheck(t, m, "1/data")
	if before.Errors+before.Warnings > 0 {
		t.Fatal(textOf(before, Warning))
	}
	covered := map[string]int{}
	for _, kind := range slices.Sorted(func(yield func(string) bool) {
		for k := range byKind {
			if !yield(k) {
				return
			}
		}
	}) {
		rounds := 25
		switch {
		case strings.Count(byKind[kind][0], "/") < 3:
			rounds = 1 // each round checks the whole directory
		case strings.HasPrefix(kind, "metadata "):
			rounds = 8
		}
		for range rounds {
			file := byKind[kind][rng.IntN(len(byKind[kind]))]
			data := getFile(t, m, file)
			at := rng.IntN(len(data))
			paths := []string{"1/data"}
			if rounds > 1 {
				paths = []string{path.Dir(file)}
			}
			if err := m.FlipBit(file, int64(at*8+rng.IntN(8))); err != nil {
				t.Fatal(err)
			}
			r := runCheck(t, m, paths...)
			// In a compacted log, the transactions in the index may have been removed.
			must := isCovered(kind, data, at) || (kind == ".txnindex" && !strings.Contains(file, "compacted"))
			if must {
				covered[kind]++
			}
			if must && r.Errors+r.Warnings == 0 {
				t.Errorf("a flipped bit in byte %d of %s is not found:\n%s", at, file, textOf(r, Note))
			}
			putFile(t, m, file, data)
		}
	}
	for _, kind := range []string{".log", ".index", ".timeindex", ".txnindex", ".snapshot", "metadata .log", "metadata .checkpoint"} {
		if covered[kind] < 3 {
			t.Errorf("only %d flips in %s files were of bytes that are checked", covered[kind], kind)
		}
	}
}

// isCovered reports whether the check must detect a change of this byte.
func isCovered(kind string, data []byte, at int) bool {
	switch kind {
	case ".log", "metadata .log", "metadata .checkpoint":
		for pos := 0; pos < len(data); {
			b := record.Batch(data[pos:])
			if at < pos+b.Size() {
				return at >= pos+8 && (at < pos+12 || at >= pos+16) // not the offset or epoch
			}
			pos += b.Size()
		}
	case ".index", ".snapshot":
		return true
	case ".timeindex":
		return at%12 < 8 // older versions of Kafka may store any offset of the batch
	}
	return false
}

// TestAgreesWithRecovery damages random positions in a killed broker's directory and compares the
// forecast with what Highwater's own recovery actually does.
func TestAgreesWithRecovery(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	files := fixture.Archive(t, "single-4.4-unclean")
	var logs []string
	for file, data := range files {
		if strings.HasPrefix(file, "1/data/") && strings.HasSuffix(file, ".log") && !strings.Contains(file, metadataDir) && len(data) > 0 {
			logs = append(logs, file)
		}
	}
	slices.Sort(logs)
	cuts := 0
	for round := range 40 {
		file := logs[rng.IntN(len(logs))]
		dir := path.Dir(file)
		m := unpack(t, "single-4.4-unclean", dir)
		putFile(t, m, "1/data/meta.properties", files["1/data/meta.properties"])
		data := slices.Clone(files[file])
		at := rng.IntN(len(data))
		switch what := rng.IntN(4); what {
		case 0:
			data = data[:at]
		case 1:
			// Skip positions that are not covered by a checksum.
			for !isCovered(".log", data, at) {
				at = rng.IntN(len(data))
			}
			data[at] ^= 1 << rng.IntN(8)
		case 2:
			data = append(data, make([]byte, 1+rng.IntN(5000))...)
		case 3:
			for range 1 + rng.IntN(2000) {
				data = append(data, byte(rng.Uint32()))
			}
		}
		putFile(t, m, file, data)
		r := runCheck(t, m, dir)
		p := r.partition(path.Base(dir))
		d, err := storage.OpenDir("1/data", storage.Options{FS: m, Files: storage.NewFiles(m, 100)})
		if err != nil {
			t.Fatal(err)
		}
		c := storage.DefaultConfig()
		c.Compact = strings.Contains(file, "keys-") || strings.Contains(file, "__")
		part, _ := logfile.ParseDirName(path.Base(dir))
		l, recovery, err := d.Open(part, c, testNow(t))
		if err != nil {
			t.Fatalf("round %d: %s: %v", round, file, err)
		}
		if slices.ContainsFunc(r.Findings, func(f *Finding) bool { return f.Check == "batch-magic" }) {
			// Kafka continues here, but we don't.
		} else if slices.ContainsFunc(r.Findings, func(f *Finding) bool {
			return f.Check == "zero-tail" && strings.Contains(f.Highwater, "keeps")
		}) {
			if l.EndOffset() <= p.EndOffset || recovery.DroppedSegments > 0 {
				t.Errorf("round %d: %s: zeros behind a segment: recovery ends at %d, %v", round, file, l.EndOffset(), recovery.Notes)
			}
		} else if l.EndOffset() != p.EndOffset || (recovery.TruncatedBytes != p.TruncatedBytes && recovery.DroppedSegments == 0) {
			t.Errorf("round %d: %s: the forecast ends at %d (%d bytes cut), recovery at %d (%d bytes cut, %v)", round, file, p.EndOffset, p.TruncatedBytes, l.EndOffset(), recovery.TruncatedBytes, recovery.Notes)
		}
		if p.TruncatedBytes > 0 {
			cuts++
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if cuts < 20 {
		t.Errorf("only %d of 40 logs were cut", cuts)
	}
}

func testNow(t testing.TB) time.Time {
	t.Helper()
	return time.UnixMilli(1_800_000_000_000)
}

// TestAbsent verifies that a partition without a directory is reported as lost, unless it may have
// been created just before the node was killed.
func TestAbsent(t *testing.T) {
	m := unpack(t, "single-4.4-unclean", "1/data")
	if err := m.RemoveAll("1/data/stream-0"); err != nil {
		t.Fatal(err)
	}
	if r := runCheck(t, m, "1/data"); !r.has("1/data", "absent", Error) {
		t.Errorf("with a high watermark: %s", textOf(r, Note))
	}
	putFile(t, m, "1/data/replication-offset-checkpoint", nil)
	if r := runCheck(t, m, "1/data"); !r.has("1/data", "absent", Warning) || r.Errors > 0 {
		t.Errorf("nowhere but in the metadata: %s", textOf(r, Note))
	}
	putFile(t, m, "1/data/.kafka_cleanshutdown", nil)
	if r := runCheck(t, m, "1/data"); !r.has("1/data", "absent", Error) {
		t.Errorf("after a clean stop: %s", textOf(r, Note))
	}
}

// TestDiskErrors makes one file at a time unreadable. The check should name that file and still
// check everything else. While a broker is running, a file that has disappeared is not an error.
func TestDiskErrors(t *testing.T) {
	m := unpack(t, "jbod-4.4", "1/a", "1/b")
	run := func(live bool, name string, kind memfs.OpKind, err error) *Report {
		hit := false
		m.SetFault(func(op memfs.Op) error {
			if op.Name == name && op.Kind == kind {
				hit = true
				return err
			}
			return nil
		})
		defer m.SetFault(nil)
		c := &Check{FS: m, Paths: []string{"1/a", "1/b"}, Workers: 2, Deep: true, Live: live, NodeID: kafka.NoBroker}
		r, rerr := c.Run()
		if rerr != nil || !hit {
			t.Fatalf("%s: %v, asked for %v", name, rerr, hit)
		}
		return r
	}
	eio := errors.New("input/output error")
	for _, c := range []struct {
		name, check string
		kind        memfs.OpKind
	}{
		{"1/b/slow-0/00000000000000000000.log", "unreadable", memfs.OpOpen},
		{"1/b/slow-0/00000000000000000000.log", "unreadable", memfs.OpRead},
		{"1/b/slow-0/00000000000000000000.index", "unreadable", memfs.OpRead},
		{"1/b/slow-0/partition.metadata", "unreadable", memfs.OpRead},
		{"1/b/slow-0/leader-epoch-checkpoint", "unreadable", memfs.OpRead},
		{"1/b/slow-0", "unreadable", memfs.OpList},
		{"1/b/meta.properties", "meta-properties", memfs.OpRead},
		{"1/b/recovery-point-offset-checkpoint", "checkpoint", memfs.OpRead},
		{"1/a/__cluster_metadata-0/00000000000000000000.log", "unreadable", memfs.OpRead},
	} {
		r := run(false, c.name, c.kind, eio)
		if !slices.ContainsFunc(r.Findings, func(f *Finding) bool {
			return f.Check == c.check && f.Severity == Error && strings.HasPrefix(c.name, strings.TrimSuffix(f.File, ".log")) && strings.Contains(f.Text, "input/output error")
		}) {
			t.Errorf("%v of %s: not said in\n%s", c.kind, c.name, textOf(r, Note))
		}
		if len(r.Partitions) != 10 {
			t.Errorf("%v of %s: %d partitions are checked", c.kind, c.name, len(r.Partitions))
		}
		// A file that this user may not read isn't damaged, so it must not be deleted.
		for _, f := range run(false, c.name, c.kind, fs.ErrPermission).Findings {
			if f.Check == c.check && f.WayOut != letRead && !strings.Contains(f.WayOut, "owner and mode") {
				t.Errorf("%v of %s without permission: the advice is %q", c.kind, c.name, f.WayOut)
			}
		}
	}
	if r := run(true, "1/b/slow-0/00000000000000000000.log", memfs.OpOpen, fs.ErrNotExist); !r.has("1/b/slow-0/00000000000000000000.log", "vanished", Note) || !r.Live {
		t.Errorf("a file that vanished is not said in\n%s", textOf(r, Note))
	}
}

// TestDamageAfterCleanStop zeros a block in the middle of a log closed cleanly. Kafka doesn't read
// it at startup, so the log end offset should not change.
func TestDamageAfterCleanStop(t *testing.T) {
	m := unpack(t, "single-4.4", "1/data")
	const name = "1/data/codec-snappy-0/00000000000000000000.log"
	b := slices.Clone(getFile(t, m, name))
	clear(b[6448:][:512])
	putFile(t, m, name, b)
	if p := runCheck(t, m, "1/data").partition("codec-snappy-0"); p.EndOffset != 393 {
		t.Errorf("the log ends at %d, want 393", p.EndOffset)
	}
}

// Only Kafka's cleaner reads cleaner-offset-checkpoint.
func TestWithoutCleaner(t *testing.T) {
	const file = "1/data/" + logfile.CleanerOffsetsFile
	m := unpack(t, "single-4.4", "1/data/steps-0")
	putFile(t, m, file, []byte("0\n1\nkey"))
	for off, want := range map[bool]Severity{false: Error, true: Warning} {
		c := &Check{FS: m, Paths: []string{"1/data"}, Workers: 1, NodeID: kafka.NoBroker, NoCleaner: off}
		r, err := c.Run()
		if err != nil {
			t.Fatal(err)
		}
		if !r.has(file, "checkpoint", want) {
			t.Errorf("no %v in\n%s", want, textOf(r, Note))
		}
	}
}

// The name of a file says why its records were saved.
func TestCauseOfDivergedFile(t *testing.T) {
	for infix, want := range map[string]string{
		"": "unclean election", ".acks-1": "acks=1", ".after-crash": "crash", ".cut-7": "promotion", ".all-from-8.cut-7": "promotion",
	} {
		p, name := newPatient(t), txnSegment+".to-9.epoch-0"+infix+".diverged"
		p.put(name, "")
		r := p.check()
		if !slices.ContainsFunc(r.Findings, func(f *Finding) bool {
			return f.File == name && strings.Contains(f.Text, want) && strings.Contains(f.Text, "election") == (infix == "") &&
				strings.Contains(f.WayOut, "highwater recover-records")
		}) {
			t.Errorf("%q: want %q and recover-records:\n%s", infix, want, textOf(r, Note))
		}
	}

	p := newPatient(t)
	p.put(adviceDir+"/"+metadataDir+"/00000000000000000005.to-9.epoch-0.diverged", "")
	if text := textOf(p.check(), Note); !strings.Contains(text, "--cluster-metadata-decoder") || strings.Contains(text, "recover-records") {
		t.Errorf("the metadata log:\n%s", text)
	}
}
