package fsck

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
)

// Severity is the severity of a finding.
type Severity int8

// The severities. The tool exits with status 1 only if there are errors.
const (
	Note    Severity = iota // normal after a shutdown or while a process is running; nothing to do
	Warning                 // wrong, but repaired without losing a record, or worth a look
	Error                   // loses or hides data, or prevents Kafka from starting
)

var severities = [...]string{"note", "warning", "error"}

func (s Severity) String() string { return severities[s] }

// MarshalText returns the name of the severity, for JSON.
func (s Severity) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// Finding is one observation about a file or directory.
type Finding struct {
	File     string   `json:"file"`
	Severity Severity `json:"severity"`
	// Check identifies the kind of finding, for scripts.
	Check string `json:"check"`
	// Position is a byte position in the file, and Offset is a record offset. Each is -1 if it
	// doesn't apply.
	Position int64  `json:"position"`
	Offset   int64  `json:"offset"`
	Text     string `json:"text"`
	Kafka    string `json:"kafka"`
	// Highwater describes what Highwater does. It is "" if that is the same as in Kafka.
	Highwater string `json:"highwater,omitempty"`
	WayOut    string `json:"wayOut,omitempty"`
}

// at sets the position and offset of a finding and returns the finding.
func (f *Finding) at(position, offset int64) *Finding {
	f.Position, f.Offset = position, offset
	return f
}

// maxPerFile limits the number of findings of one kind per file because a broken disk can cause
// millions.
const maxPerFile = 10

// findings collects the findings of one part of the check. It is not safe for concurrent use, so
// each part has its own.
type findings struct {
	list  []*Finding
	count map[[2]string]int // by file and check
}

// add adds a finding. If the file already has maxPerFile findings of that kind, it only increments
// the count.
func (l *findings) add(severity Severity, file, check, kafka, format string, args ...any) *Finding {
	f := &Finding{File: file, Severity: severity, Check: check, Kafka: kafka, Position: -1, Offset: -1, Text: fmt.Sprintf(format, args...)}
	if l.count == nil {
		l.count = map[[2]string]int{}
	}
	k := [2]string{file, check}
	l.count[k]++
	if l.count[k] <= maxPerFile {
		l.list = append(l.list, f)
	}
	return f
}

func (l *findings) has(s Severity) bool {
	return slices.ContainsFunc(l.list, func(f *Finding) bool { return f.Severity == s })
}

// closed returns the list. If findings of one kind were omitted, the last one in the list mentions
// their number.
func (l *findings) closed() []*Finding {
	out := l.list
	for k, n := range l.count {
		if n <= maxPerFile {
			continue
		}
		for i := len(out) - 1; i >= 0; i-- {
			if f := out[i]; f.File == k[0] && f.Check == k[1] {
				f.Text += fmt.Sprintf(" (and %d more like this in this file)", n-maxPerFile)
				break
			}
		}
	}
	return out
}

// Counts contains the amounts of data that were checked.
type Counts struct {
	Files      int64 `json:"files"`
	Bytes      int64 `json:"bytes"`
	Partitions int64 `json:"partitions"`
	Segments   int64 `json:"segments"`
	Batches    int64 `json:"batches"`
	Records    int64 `json:"records"`
}

func (c *Counts) add(o Counts) {
	c.Files += o.Files
	c.Bytes += o.Bytes
	c.Partitions += o.Partitions
	c.Segments += o.Segments
	c.Batches += o.Batches
	c.Records += o.Records
}

// Forecast describes what Kafka's next start will do to a partition.
type Forecast struct {
	Partition string `json:"partition"` // the directory's path
	Topic     string `json:"topic"`
	ID        string `json:"topicId,omitempty"`
	// StartOffset and EndOffset are the log start offset and the log end offset after that start.
	StartOffset int64 `json:"startOffset"`
	EndOffset   int64 `json:"endOffset"`
	// Recovers lists the base offsets of the segments that Kafka recovers, which means that it
	// reads and verifies them completely.
	Recovers []int64 `json:"recovers,omitempty"`
	// TruncatedTo is the offset to which Kafka truncates the log, or -1 if it doesn't. The next
	// three fields describe the resulting loss, where TruncatedRecords includes only records that
	// can still be counted.
	TruncatedTo      int64 `json:"truncatedTo"`
	TruncatedBytes   int64 `json:"truncatedBytes,omitempty"`
	TruncatedRecords int64 `json:"truncatedRecords,omitempty"`
	DroppedSegments  int   `json:"droppedSegments,omitempty"`
	Stray            bool  `json:"stray,omitempty"` // Kafka renames the directory to …-stray
}

// DirState describes a log directory as a whole.
type DirState struct {
	Path   string `json:"path"`
	Clean  bool   `json:"clean"`
	Locked bool   `json:"locked,omitempty"`
	Counts
}

// Report is the result of a check.
type Report struct {
	Dirs       []*DirState `json:"dirs"`
	Partitions []*Forecast `json:"partitions"`
	// Highwater describes what Highwater's next start will do. It is nil if that can't be
	// determined.
	Highwater *Start     `json:"highwater,omitempty"`
	Findings  []*Finding `json:"findings"`
	Errors    int        `json:"errors"`
	Warnings  int        `json:"warnings"`
	Notes     int        `json:"notes"`
	// Live indicates that a running broker may have modified files while they were read.
	Live   bool    `json:"live,omitempty"`
	Remote *Remote `json:"remote,omitempty"`
}

func (r *Report) finish() {
	slices.SortStableFunc(r.Findings, func(a, b *Finding) int {
		return cmp.Or(cmp.Compare(a.File, b.File), cmp.Compare(a.Position, b.Position), cmp.Compare(b.Severity, a.Severity))
	})
	slices.SortFunc(r.Partitions, func(a, b *Forecast) int { return cmp.Compare(a.Partition, b.Partition) })
	for _, f := range r.Findings {
		switch f.Severity {
		case Error:
			r.Errors++
		case Warning:
			r.Warnings++
		default:
			r.Notes++
		}
	}
	if r.Findings == nil {
		r.Findings = []*Finding{}
	}
	if r.Partitions == nil {
		r.Partitions = []*Forecast{}
	}
}

// WriteJSON writes the report as one JSON object.
func (r *Report) WriteJSON(w io.Writer) error {
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	e.SetIndent("", " ")
	return e.Encode(r)
}

// WriteText writes the report in human-readable form, omitting findings with a severity below
// least. If verbose is set, it includes the forecast for each partition.
func (r *Report) WriteText(w io.Writer, least Severity, verbose bool) {
	if r.Live {
		fmt.Fprintln(w, "A running broker is using the directory. Findings may concern files that changed during the check.")
	}
	for _, f := range r.Findings {
		if f.Severity < least {
			continue
		}
		fmt.Fprintf(w, "%s: %s: %s\n", f.File, f.Severity, f.Text)
		fmt.Fprintf(w, "    Kafka: %s\n", f.Kafka)
		if f.Highwater != "" {
			fmt.Fprintf(w, "    Highwater: %s\n", f.Highwater)
		}
		if f.WayOut != "" {
			fmt.Fprintf(w, "    What to do: %s\n", f.WayOut)
		}
	}
	r.Highwater.writeText(w)
	if verbose {
		logs := r.Highwater.logs()
		for _, p := range r.Partitions {
			fmt.Fprintf(w, "%s: offsets %d to %d", p.Partition, p.StartOffset, p.EndOffset)
			if len(p.Recovers) > 0 {
				fmt.Fprintf(w, "; Kafka recovers segments %s", strings.Trim(fmt.Sprint(p.Recovers), "[]"))
			}
			if p.TruncatedTo >= 0 {
				fmt.Fprintf(w, ", truncates to offset %d", p.TruncatedTo)
			}
			if l := logs[p.Partition]; l != nil && (l.StartOffset != p.StartOffset || l.EndOffset != p.EndOffset) {
				fmt.Fprintf(w, "; with Highwater, offsets %d to %d", l.StartOffset, l.EndOffset)
			}
			fmt.Fprintln(w)
		}
	}
	for _, d := range r.Dirs {
		state := "not stopped cleanly"
		switch {
		case d.Locked:
			state = "in use"
		case d.Clean:
			state = "stopped cleanly"
		}
		fmt.Fprintf(w, "%s: %s; %d partitions, %d segments, %d batches, %d records, %d files, %d bytes\n",
			d.Path, state, d.Partitions, d.Segments, d.Batches, d.Records, d.Files, d.Bytes)
	}
	if x := r.Remote; x != nil {
		fmt.Fprintf(w, "remote storage: %s, %s, %d of them not judged\n", plural(x.Segments, "segment"), plural(x.Objects, "object"), x.Unjudged)
	}
	fmt.Fprintf(w, "%s, %s, %s\n", plural(r.Errors, "error"), plural(r.Warnings, "warning"), plural(r.Notes, "note"))
}

func plural(n int, what string) string {
	if n != 1 {
		what += "s"
	}
	return fmt.Sprintf("%d %s", n, what)
}
