package fsck

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/border"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/testkit/fixture"
)

// TestGap removes a segment from the middle of a log, after a clean shutdown and after a kill.
func TestGap(t *testing.T) {
	const dir = "1/data/steps-0"
	files := fixture.Archive(t, "single-4.4")
	for _, c := range []struct {
		clean, recoveryPoint bool
		highwater            string
	}{{true, false, ""}, {false, true, "kept as .aside files"}, {false, false, ""}} {
		m := unpack(t, "single-4.4", dir)
		if c.recoveryPoint {
			putFile(t, m, "1/data/"+logfile.RecoveryPointsFile, []byte("0\n1\nsteps 0 0\n"))
		}
		putFile(t, m, "1/data/meta.properties", files["1/data/meta.properties"])
		if c.clean {
			putFile(t, m, "1/data/"+logfile.CleanShutdownFile, files["1/data/"+logfile.CleanShutdownFile])
		}
		entries, err := m.List(dir)
		if err != nil {
			t.Fatal(err)
		}
		var bases []string
		for _, e := range entries {
			if base, ok := strings.CutSuffix(e.Name(), ".log"); ok {
				bases = append(bases, base)
			}
		}
		if len(bases) < 3 {
			t.Fatalf("segments %v", bases)
		}
		for _, suffix := range []string{".log", ".index", ".timeindex", ".snapshot", ".txnindex"} {
			if err := m.RemoveAll(dir + "/" + bases[1] + suffix); err != nil {
				t.Fatal(err)
			}
		}
		missing, _, _ := logfile.ParseSegmentName(bases[1] + ".log")
		r := runCheck(t, m, dir)
		if !slices.ContainsFunc(r.Findings, func(f *Finding) bool {
			return f.File == dir+"/"+bases[2]+".log" && f.Check == "gap" && f.Severity == Warning && f.Offset == missing &&
				strings.Contains(f.WayOut, "backup") && (f.Highwater == "") == (c.highwater == "") && strings.Contains(f.Highwater, c.highwater)
		}) {
			t.Errorf("clean %v:\n%s", c.clean, textOf(r, Warning))
		}
		next, _, _ := logfile.ParseSegmentName(bases[2] + ".log")
		putFile(t, m, dir+"/"+logfile.BorderFile, logfile.EncodeBorder(border.Border{Offset: next}))
		if r := runCheck(t, m, dir); slices.ContainsFunc(r.Findings, func(f *Finding) bool { return f.Check == "gap" }) {
			t.Errorf("a gap below the border is reported:\n%s", textOf(r, Warning))
		}
	}
}

// TestRecoveryPoint damages a batch below the recovery point. If the batch is in the same segment
// as the recovery point, Kafka loses everything after it, and Highwater doesn't. If it is in an
// earlier segment, neither loses anything, and the batch is never served.
func TestRecoveryPoint(t *testing.T) {
	const dir = "1/data/stream-0"
	files := fixture.Archive(t, "single-4.4-unclean")
	for _, c := range []struct {
		base, kafka, highwater string
		truncated              bool
	}{
		{"00000000000000005710", "truncates the log to offset", "removes nothing below the recovery point 7700", true},
		{"00000000000000000000", "below the recovery point", "checks the batch before it serves it", false},
	} {
		m := unpack(t, "single-4.4-unclean", dir)
		putFile(t, m, "1/data/meta.properties", files["1/data/meta.properties"])
		putFile(t, m, "1/data/recovery-point-offset-checkpoint", []byte("0\n1\nstream 0 7700\n"))
		if err := m.FlipBit(dir+"/"+c.base+".log", 8*100); err != nil {
			t.Fatal(err)
		}
		r := runCheck(t, m, dir)
		p := r.partition("stream-0")
		if (p.TruncatedTo >= 0) != c.truncated || !slices.Equal(p.Recovers, []int64{5710}) || r.Errors == 0 {
			t.Errorf("%s: truncated to %d, recovers %v, %d errors", c.base, p.TruncatedTo, p.Recovers, r.Errors)
		}
		if !slices.ContainsFunc(r.Findings, func(f *Finding) bool {
			return f.Check == "batch-crc" && strings.Contains(f.Kafka, c.kafka) && strings.Contains(f.Highwater, c.highwater)
		}) {
			t.Errorf("%s: not said in\n%s", c.base, textOf(r, Note))
		}
	}
}

// TestMetadataRecoveryPoint damages the metadata log. Kafka has no recovery point for it and
// truncates it at the first bad batch, wherever that is. Highwater does so only above the offset
// known to be synced, from the checkpoint or from a snapshot. Below that offset it refuses to
// start.
func TestMetadataRecoveryPoint(t *testing.T) {
	const dir, log = "1/data/" + metadataDir, "1/data/" + metadataDir + "/00000000000000000000.log"
	const archive = "single-4.4"
	files := fixture.Archive(t, archive)
	newest := kafka.Offset(0)
	for file := range files {
		if id, ok := raftloop.ParseSnapshotName(path.Base(file)); ok && path.Dir(file) == dir {
			newest = max(newest, id.Offset)
		}
	}
	// Positions of batches below and above the snapshot's end, and the log end offset.
	var below, above int64
	var bad, end kafka.Offset
	for data, pos := files[log], 0; pos < len(data); {
		b := record.Batch(data[pos:])
		if b.BaseOffset() == 0 {
			below = int64(pos)
		}
		if above == 0 && b.BaseOffset() >= newest {
			above, bad = int64(pos), b.BaseOffset()
		}
		end, pos = b.NextOffset(), pos+b.Size()
	}
	if newest == 0 || above == 0 || bad+1 >= end {
		t.Fatalf("the archive has its newest snapshot at %d and its log's end at %d", newest, end)
	}
	for _, c := range []struct {
		name       string
		at         int64
		checkpoint kafka.Offset // -1 for no entry
		highwater  string       // "" if it does the same as Kafka
	}{
		{"no line, above the snapshot", above, -1, ""},
		{"no line, below the snapshot", below, -1, fmt.Sprintf("does not start, and names the file and position. It removes nothing below offset %d", newest)},
		{"a line, above the snapshot", above, end, fmt.Sprintf("does not start, and names the file and position. It removes nothing below offset %d", end)},
		{"a line below the place", above, bad, ""},
	} {
		m := unpack(t, archive, dir)
		putFile(t, m, "1/data/meta.properties", files["1/data/meta.properties"])
		if c.checkpoint >= 0 {
			putFile(t, m, "1/data/recovery-point-offset-checkpoint", fmt.Appendf(nil, "0\n1\n__cluster_metadata 0 %d\n", c.checkpoint))
		}
		if err := m.FlipBit(log, 8*(c.at+70)); err != nil {
			t.Fatal(err)
		}
		r := runCheck(t, m, dir)
		p := r.partition(metadataDir)
		if p.TruncatedTo < 0 || r.Errors == 0 {
			t.Errorf("%s: Kafka's forecast is %+v, with %d errors", c.name, p, r.Errors)
		}
		if !slices.ContainsFunc(r.Findings, func(f *Finding) bool {
			return f.File == log && f.Check == "batch-crc" && strings.Contains(f.Kafka, "truncates the log to offset") &&
				(f.Highwater == "") == (c.highwater == "") && strings.HasPrefix(f.Highwater, c.highwater)
		}) {
			t.Errorf("%s: not said in\n%s", c.name, textOf(r, Note))
		}
	}
	// The log ends below its recovery point, exactly at a batch boundary.
	m := unpack(t, archive, dir)
	putFile(t, m, "1/data/meta.properties", files["1/data/meta.properties"])
	putFile(t, m, "1/data/recovery-point-offset-checkpoint", fmt.Appendf(nil, "0\n1\n__cluster_metadata 0 %d\n", end+5))
	if r := runCheck(t, m, dir); !r.has("1/data/recovery-point-offset-checkpoint", "checkpoint", Error) {
		t.Errorf("the log ends below its recovery point:\n%s", textOf(r, Note))
	}
}

// TestEndOfDamagedLog damages the last segment of a log that was closed cleanly. Kafka looks for
// the log's end from the last entry of the offset index on.
func TestEndOfDamagedLog(t *testing.T) {
	const dir, segment = "1/data/txn-0", "1/data/txn-0/00000000000000000005"
	files := fixture.Archive(t, "3.9.2-single")
	f := func(log, index []byte, want int64) {
		t.Helper()
		m := unpack(t, "3.9.2-single", dir)
		putFile(t, m, "1/data/meta.properties", files["1/data/meta.properties"])
		putFile(t, m, "1/data/"+logfile.CleanShutdownFile, nil)
		putFile(t, m, segment+".log", log)
		putFile(t, m, segment+".index", index)
		if got := runCheck(t, m, dir).partition("txn-0").EndOffset; got != want {
			t.Errorf("the log ends at %d, want %d", got, want)
		}
	}
	log, index := files[segment+".log"], []byte(nil)
	for pos := 0; pos < len(log); pos += record.Batch(log[pos:]).Size() {
		index = binary.BigEndian.AppendUint32(nil, uint32(record.Batch(log[pos:]).LastOffset()-5))
		index = binary.BigEndian.AppendUint32(index, uint32(pos))
	}
	f(log[:1136], nil, 30)
	f(log[:1136], index, 5)                               // the entry's batch is gone
	f(append(make([]byte, 100), log[100:]...), index, 75) // Kafka never sees the damage
}

// TestTornEndAfterCleanShutdown verifies that the advice names the recovery point if synced records
// are missing, and only then.
func TestTornEndAfterCleanShutdown(t *testing.T) {
	const dir, segment = "1/data/txn-0", "1/data/txn-0/00000000000000000005.log"
	files := fixture.Archive(t, "3.9.2-single")
	f := func(log []byte, synced bool) {
		t.Helper()
		m := unpack(t, "3.9.2-single", dir)
		putFile(t, m, "1/data/meta.properties", files["1/data/meta.properties"])
		putFile(t, m, "1/data/"+logfile.CleanShutdownFile, nil)
		putFile(t, m, "1/data/"+logfile.RecoveryPointsFile, []byte("0\n1\ntxn 0 75\n"))
		putFile(t, m, segment, log)
		r := runCheck(t, m, dir)
		if !slices.ContainsFunc(r.Findings, func(f *Finding) bool {
			return f.File == segment && strings.Contains(f.WayOut, logfile.CleanShutdownFile) &&
				strings.Contains(f.WayOut, logfile.RecoveryPointsFile) == synced && strings.Contains(f.Highwater, "offline") == synced
		}) {
			t.Errorf("synced %t:\n%s", synced, textOf(r, Warning))
		}
	}
	log := files[segment]
	f(log[:len(log)-7], true)
	f(slices.Concat(log, log[:30]), false)
}

// Kafka truncates a segment without an index when it loads it. The recovery of the log then finds
// nothing wrong, and keeps the later segments.
func TestTornSegmentWithoutIndex(t *testing.T) {
	const archive, dir = "single-4.4-torn", "1/data/stream-2"
	m, file := unpack(t, archive, dir), dir+"/"+logfile.SegmentName(0, logfile.LogSuffix)
	putFile(t, m, file, fixture.Archive(t, archive)[file][:5000])
	r := runCheck(t, m, dir)
	d, err := storage.OpenDir("1/data", storage.Options{FS: m, Files: storage.NewFiles(m, 100)})
	if err != nil {
		t.Fatal(err)
	}
	part, _ := logfile.ParseDirName(path.Base(dir))
	_, ours, err := d.Open(part, storage.DefaultConfig(), testNow(t))
	p, text := r.partition(path.Base(dir)), textOf(r, Warning)
	if err != nil || p.EndOffset != 7750 || p.DroppedSegments > 0 || strings.Contains(text, logfile.AsideSuffix) != (ours.DroppedSegments > 0) {
		t.Errorf("the forecast is %+v, and Highwater drops %d segments (%v):\n%s", p, ours.DroppedSegments, err, text)
	}
}

// A start replays the log from the newest snapshot, so only a bad record after that stops it.
func TestBadMetadataRecordsAroundSnapshot(t *testing.T) {
	const archive, dir = "single-4.4", "1/data/" + metadataDir
	m, file := unpack(t, archive, dir), dir+"/"+logfile.SegmentName(0, logfile.LogSuffix)
	log := slices.Clone(fixture.Archive(t, archive)[file])
	for rest := log; len(rest) > 0; {
		size := 12 + binary.BigEndian.Uint32(rest[8:])
		rest[22] |= 0x20 // a control batch, whose records have no keys
		binary.BigEndian.PutUint32(rest[17:], crc32.Checksum(rest[21:size], crc32.MakeTable(crc32.Castagnoli)))
		rest = rest[size:]
	}
	putFile(t, m, file, log)
	r := runCheck(t, m, dir)
	bad := slices.DeleteFunc(slices.Clone(r.Findings), func(f *Finding) bool { return f.Check != "metadata-record" })
	if len(bad) != 2 || !strings.HasPrefix(bad[0].Kafka, "starts") || bad[0].Highwater != "" || !strings.HasPrefix(bad[1].Highwater, "stops") {
		t.Error(textOf(r, Warning))
	}
}
