//go:build integration

package takeover

import (
	"encoding/json"
	"io/fs"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit/fixture"
	"github.com/highwater/highwater/test/peer"
)

// complaint matches the output of Kafka's dump-log for a damaged file.
var complaint = regexp.MustCompile(`(?i)isvalid: false|mismatch|invalid|corrupt|non-consecutive|exception|error|fail|trailing|unable`)

// gaps matches complaints of dump-log that are normal for a log that was compacted or doesn't start
// at 0: gaps between offsets, and time index entries for batches of which only the header remains.
var gaps = regexp.MustCompile(`(?m)^(Non-consecutive offsets in .*|  -?\d+ is followed by \d+|Found timestamp mismatch in :\S*/(compact|both|keys|streams)\S*|  Index timestamp: \d+, log timestamp: -1)\n`)

// innocent matches lines that look like complaints, but only contain such words in a record or in
// an error name.
func innocent(line string) bool {
	// Nearly all lines are innocent, and a regular expression would take seconds for them.
	return strings.Contains(line, "payload:") || strings.Contains(line, "isvalid: true") || strings.Contains(line, "Found timestamp mismatch in :")
}

// sound runs Kafka's dump-log on every file in a directory, and fails the test if it reports any
// problems that are not in before. The nodes must not be running.
func (d *directory) sound(t *testing.T, before map[string]bool) {
	t.Helper()
	for _, c := range slices.Sorted(maps.Keys(d.complaints(t))) {
		if !before[c] {
			t.Errorf("dump-log: %.600s", c)
		}
	}
}

// complaints returns the complaints of Kafka's dump-log about the files in a directory.
func (d *directory) complaints(t *testing.T) map[string]bool {
	t.Helper()
	out := map[string]bool{}
	by := map[string][]string{} // by decoder
	for _, dir := range d.logDirs() {
		err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
			if err != nil || e.IsDir() || filepath.Dir(path) == filepath.Clean(dir) {
				return err
			}
			if strings.Contains(filepath.Base(filepath.Dir(path)), "-delete") {
				return nil
			}
			decoder := "--print-data-log"
			switch topic := filepath.Base(filepath.Dir(path)); {
			case strings.HasPrefix(topic, "__cluster_metadata-"):
				decoder = "--cluster-metadata-decoder"
			case strings.HasPrefix(topic, "__consumer_offsets-"):
				decoder = "--offsets-decoder"
			case strings.HasPrefix(topic, "__transaction_state-"):
				decoder = "--transaction-log-decoder"
			case strings.HasPrefix(topic, "__share_group_state-"):
				decoder = "--share-group-state-decoder"
			}
			switch filepath.Ext(path) {
			case ".log", ".checkpoint":
				by[decoder] = append(by[decoder], path)
			case ".index", ".timeindex", ".txnindex", ".snapshot":
				by[""] = append(by[""], path)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	n := 0
	for decoder, files := range by {
		for part := range slices.Chunk(files, 100) {
			args := []string{"--deep-iteration", "--files", strings.Join(part, ",")}
			if decoder != "" {
				args = append(args, decoder)
			}
			r := tools(t).Must(t, "dump-log", "", args...)
			if r.Exit != 0 {
				t.Errorf("dump-log %s ended with %d: %s%s", decoder, r.Exit, tail(r.Stdout, 500), tail(r.Stderr, 500))
			}
			for c := range strings.SplitSeq(gaps.ReplaceAllString(r.Stderr, ""), "\n") {
				if c != "" {
					out[c] = true
				}
			}
			at := ""
			for l := range strings.SplitSeq(r.Stdout, "\n") {
				if name, ok := strings.CutPrefix(l, "Dumping "); ok {
					at = name
					n++
				} else if !innocent(l) && complaint.MatchString(l) {
					out[at+": "+l] = true
				}
			}
		}
	}
	total := 0
	for _, f := range by {
		total += len(f)
	}
	if n != total {
		t.Errorf("dump-log read %d files of %d", n, total)
	}
	return out
}

func tail(s string, n int) string {
	if len(s) <= n {
		return s
	}
	return "…" + s[len(s)-n:]
}

// untouched lists the parts of the metadata image that Highwater doesn't serve yet, but must
// preserve exactly.
var untouched = []string{"/image/scram/", "/image/acls/", "/image/delegationToken/", "/image/configs/client-metrics/", "/image/configs/group/"}

// keepsImage reads the newest metadata snapshot in a home with Kafka's metadata shell and compares
// the untouched parts of the image with those in the expected snapshot.
func (h *home) keepsImage(t *testing.T, expect string) {
	t.Helper()
	snapshots, err := filepath.Glob(filepath.Join(h.logDirs()[0], "__cluster_metadata-0", "*.checkpoint"))
	if err != nil || len(snapshots) == 0 {
		t.Fatalf("no snapshot (%v)", err)
	}
	newest := slices.Max(snapshots)
	want := map[string]string{}
	for l := range strings.SplitSeq(string(fixture.Read(t, "data/"+expect+"/metadata-shell/leaves.tsv")), "\n") {
		path, value, _ := strings.Cut(l, "\t")
		if slices.ContainsFunc(untouched, func(p string) bool { return strings.HasPrefix(path, p) }) {
			want[path] = value
		}
	}
	if len(want) < 10 {
		t.Fatalf("%s: only %d leaves to compare", expect, len(want))
	}
	paths := slices.Sorted(maps.Keys(want))
	out, err := tools(t).Shell(newest, append([]string{"cat"}, paths...)...)
	got := strings.Split(strings.TrimSuffix(out, "\n"), "\n")
	if err != nil || len(got) != len(paths) {
		t.Fatalf("%d lines, %d wanted: %v", len(got), len(paths), err)
	}
	for i, path := range paths {
		if got[i] != want[path] {
			t.Errorf("%s is %q, was %q", path, got[i], want[path])
		}
	}
}

// readByShell reads each node's metadata files with Kafka's metadata shell, whichever software
// wrote them. The shell can read snapshots and the first log file, but it can't start in the middle
// of a log. It must find the same topics as dump-log. If the log is complete, these must also match
// the broker's final topics.
func (d *directory) readByShell(t *testing.T, last *answers) {
	t.Helper()
	topics, _ := last.admin["topics"].(map[string]any)
	if len(topics) == 0 {
		t.Fatal("no topics to look for")
	}
	for _, h := range d.ordered() {
		dir := filepath.Join(h.logDirs()[0], "__cluster_metadata-0")
		files, err := filepath.Glob(filepath.Join(dir, "*.checkpoint"))
		if err != nil {
			t.Fatal(err)
		}
		logs, err := filepath.Glob(filepath.Join(dir, "*.log"))
		if err != nil {
			t.Fatal(err)
		}
		first := filepath.Join(dir, "00000000000000000000.log")
		if slices.Contains(logs, first) {
			files = append(files, first)
		}
		if len(files) == 0 {
			t.Errorf("neither the log's beginning nor a snapshot in %s", dir)
		}
		for _, file := range files {
			want := topicsIn(t, file)
			if file == first && len(logs) == 1 && !slices.Equal(want, slices.Sorted(maps.Keys(topics))) {
				t.Errorf("node %d: %s ends with the topics %q, and the broker had %q", h.id, filepath.Base(file), want, slices.Sorted(maps.Keys(topics)))
			}
			out, err := tools(t).Shell(file, "ls", "/image/topics/byName")
			if got := slices.Sorted(slices.Values(strings.Fields(out))); err != nil || !slices.Equal(got, want) {
				t.Errorf("node %d: the shell finds the topics %q in %s, and dump-log %q: %v", h.id, got, file, want, err)
			}
		}
		t.Logf("node %d: metadata-shell read %d files", h.id, len(files))
	}
}

// topicsIn returns the topics that exist at the end of a metadata log or snapshot, according to
// Kafka's dump-log.
func topicsIn(t *testing.T, file string) []string {
	t.Helper()
	r := tools(t).Must(t, "dump-log", "", "--cluster-metadata-decoder", "--files", file)
	if r.Exit != 0 {
		t.Fatalf("dump-log of %s ended with %d: %s", file, r.Exit, tail(r.Stderr, 1000))
	}
	names := map[string]string{} // by topic ID
	for l := range strings.SplitSeq(r.Stdout, "\n") {
		_, payload, ok := strings.Cut(l, "payload: ")
		if !ok || !strings.Contains(payload, "TOPIC_RECORD") {
			continue
		}
		var record struct {
			Type string
			Data struct{ Name, TopicID string }
		}
		if err := json.Unmarshal([]byte(payload), &record); err != nil {
			t.Fatalf("%s: %v", l, err)
		}
		switch record.Type {
		case "TOPIC_RECORD":
			names[record.Data.TopicID] = record.Data.Name
		case "REMOVE_TOPIC_RECORD":
			delete(names, record.Data.TopicID)
		}
	}
	return slices.Sorted(maps.Values(names))
}

// noComplaints calls home.noComplaints for all nodes.
func (d *directory) noComplaints(t *testing.T, afterCleanStop bool) {
	t.Helper()
	for _, h := range d.ordered() {
		h.noComplaints(t, afterCleanStop)
	}
}

// noComplaints checks that the node has logged nothing at ERROR or FATAL since its start. After a
// clean stop, it also checks that the node did not have to repair anything.
func (h *home) noComplaints(t *testing.T, afterCleanStop bool) {
	t.Helper()
	lines := strings.Split(h.node.Output(), "\n")
	for i, l := range lines {
		level := levelOf.FindStringSubmatch(l)
		switch {
		case level == nil || usual.MatchString(l) || peer.CausedByElection(h.node, lines[i:]):
		case !afterCleanStop && strings.Contains(l, "Failed to load metadata from __") && i+1 < len(lines) && strings.Contains(lines[i+1], "NotLeaderOrFollowerException"):
			// After a kill and restart, the metadata still shows the broker as the leader until its
			// old session expires.
		case level[1] == "ERROR" || level[1] == "FATAL":
			t.Errorf("%s logged: %.500s\n%.500s", h.node.Software(), l, strings.Join(lines[i+1:min(i+6, len(lines))], "\n"))
		case afterCleanStop && repaired.MatchString(l):
			t.Errorf("%s had to repair after a clean stop: %s", h.node.Software(), l)
		case level[1] == "WARN" && h.node.Software() == peer.Highwater:
			t.Logf("it warned: %s", l)
		}
	}
}

var (
	levelOf  = regexp.MustCompile(`^\[\d{4}-\d\d-\d\d [^\]]*\] ([A-Z]+) `)
	repaired = regexp.MustCompile(`Recovering unflushed segment|[Rr]ebuild|[Cc]orrupt|[Tt]runcat|Could not find offset index|Error while`)
	// usual matches messages that Kafka also logs on its own directories:
	//
	// - The metadata log is recovered at every start, even after a clean stop.
	// - Producers are reloaded from their snapshot, which Kafka calls a rebuild.
	// - A partition added to a topic is an error at first.
	// - A replica that moves between directories is truncated to its own end.
	// - A controller registers before it becomes the leader, or before there is one. It retries.
	// - Kafka 3.3 logs an error if a broker does the same.
	// - Kafka 3.3 cancels its controller's timers when it stops.
	// - A controller on a busy machine is slow.
	usual = regexp.MustCompile(`partition=__cluster_metadata-0.*Recovering unflushed segment|Reloading from producer snapshot and rebuilding producer state|` +
		`Expected partition made-\S+ with topic id \S+ to exist, but it was missing. Creating|Performing controller activation|unable to start processing because of (?:Timeout|RejectedExecution)Exception|Exceptionally slow controller event|controller event queue overloaded|config key has no effect|` +
		`registerBroker: unable to start processing because of NotControllerException|` +
		`RegistrationResponseHandler: channel manager timed out before sending the request|` +
		`ReplicaAlterLogDirsThread-\d+\]: Truncating partition|Truncating to \d+ has no effect|` +
		"`log.cleaner.enable` is deprecated|Attempting to close NetworkClient that has already been closed|resigned as leader; this node is shutting down")
)
