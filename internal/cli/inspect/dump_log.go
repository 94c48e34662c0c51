package inspect

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/java"
)

// dumpLog implements kafka-dump-log. It never modifies the files it reads. It can dump a file that
// a running node is writing to, up to the file's size at the time it was opened.
type dumpLog struct {
	*tool.CommandLine
	line []byte // the output line under construction

	print, verifyOnly, sanityOnly, files, maxMessage, maxBytes, deep          *tool.Option
	valueDecoder, keyDecoder                                                  *tool.Option
	offsets, transactions, clusterMetadata, remoteMetadata, shareState, short *tool.Option

	// Problems are printed at the end, grouped by file in the order of Java's HashMap.
	mismatches     faults
	timestamps     faults
	timestampOrder faults
	shallow        faults
	gaps           faults
}

// RunDumpLog implements kafka-dump-log.
func RunDumpLog(e *tool.Env) int {
	d := &dumpLog{CommandLine: tool.NewCommandLine(e)}
	return tool.Run(d.run, func(err error) {
		e.Errorf("Exception in thread \"main\" %s", client.JavaLine(err))
		tool.PrintCauses(e, err)
	})
}

func (d *dumpLog) options() {
	const decoder = "org.apache.kafka.tools.api.StringDecoder"
	d.print = d.Flag("print-data-log", "Also print the records. All decoder options imply this.")
	d.verifyOnly = d.Flag("verify-index-only", "Only verify an index against its log, without printing it.")
	d.sanityOnly = d.Flag("index-sanity-check", "Only perform the sanity check with which a broker decides at startup whether to rebuild an index.")
	d.files = d.Value("files", "file1, file2, ...", "REQUIRED: The data and index files to dump, separated by commas.")
	d.maxMessage = d.Value("max-message-size", "Integer: size", "Size of the largest batch that an index may point to.").Default("5242880")
	d.maxBytes = d.Value("max-bytes", "Integer: size", "The maximum number of bytes to read from each .log file.").Default(strconv.Itoa(math.MaxInt32))
	d.deep = d.Flag("deep-iteration", "Iterate over the records of each batch. --print-data-log implies this.")
	d.valueDecoder = d.Optional("value-decoder-class", "String", "How to print values: org.apache.kafka.tools.api. and StringDecoder, IntegerDecoder, LongDecoder or DefaultDecoder.").Default(decoder)
	d.keyDecoder = d.Optional("key-decoder-class", "String", "How to print keys: one of the same classes.").Default(decoder)
	d.offsets = d.Flag("offsets-decoder", "Print records as those of __consumer_offsets.")
	d.transactions = d.Flag("transaction-log-decoder", "Print records as those of __transaction_state.")
	d.clusterMetadata = d.Flag("cluster-metadata-decoder", "Print records as those of __cluster_metadata.")
	d.remoteMetadata = d.Flag("remote-log-metadata-decoder", "Print records as those of __remote_log_metadata.")
	d.shareState = d.Flag("share-group-state-decoder", "Print records as those of __share_group_state.")
	d.short = d.Flag("skip-record-metadata", "Only print the keys and values of records, without control records.")
}

func (d *dumpLog) run() error {
	d.options()
	if err := d.ParseOrHelp("This tool helps to parse a log file and dump its contents to the console, useful for debugging a seemingly corrupt log segment.", d.files); err != nil {
		return err
	}
	list, err := d.Get(d.files)
	if err != nil {
		return err
	}
	for _, path := range java.SplitCommas(list) {
		if err := d.file(cleanJavaPath(path)); err != nil {
			return err
		}
	}
	d.mismatches.print(d.Env, "Mismatches in :", "  Index offset: %d, log offset: %d")
	d.timestamps.print(d.Env, "Found timestamp mismatch in :", "  Index timestamp: %d, log timestamp: %d")
	d.timestampOrder.print(d.Env, "Found out of order timestamp in :", "  Index timestamp: %d, Previously indexed timestamp: %d")
	d.shallow.print(d.Env, "The following indexed offsets are not found in :", "Indexed offset: %d, found log offset: %d")
	if len(d.mismatches.files)+len(d.timestamps.files)+len(d.timestampOrder.files)+len(d.shallow.files) > 0 {
		d.Env.Failed("an index doesn't match its segment") // gaps are normal after compaction
	}
	d.gaps.print(d.Env, "Non-consecutive offsets in ", "  %d is followed by %d")
	return nil
}

func (d *dumpLog) file(path string) error {
	d.Env.Printf("Dumping %s\n", path)
	switch name := base(path); filepath.Ext(name) {
	case ".log", ".checkpoint", ".diverged":
		return d.dumpSegment(path)
	case ".index":
		maxMessage, _, err := d.Int(d.maxMessage)
		if err != nil {
			return err
		}
		return d.dumpOffsetIndex(path, maxMessage)
	case ".timeindex":
		return d.dumpTimeIndex(path)
	case ".snapshot":
		return d.dumpProducers(path)
	case ".txnindex":
		return d.dumpTransactionIndex(path)
	}
	d.Env.FailLine("Ignoring unknown file %s", path)
	return nil
}

// write prints the line and starts a new one.
func (d *dumpLog) write() error {
	_, err := d.Env.Stdout.Write(d.line)
	d.line = d.line[:0]
	return err
}

// faults contains a list of number pairs for each file.
type faults struct {
	files []string
	pairs map[string][][2]int64
}

func (f *faults) add(path string, a, b int64) {
	path = absolute(path)
	if f.pairs == nil {
		f.pairs = make(map[string][][2]int64)
	}
	if _, ok := f.pairs[path]; !ok {
		f.files = append(f.files, path)
	}
	f.pairs[path] = append(f.pairs[path], [2]int64{a, b})
}

// unique sorts a file's pairs by their first number. If multiple pairs have the same first number,
// it keeps only the last one, because Kafka collects them in a map.
func (f *faults) unique(path string, descending bool) {
	path = absolute(path)
	list := f.pairs[path]
	if list == nil {
		return
	}
	slices.SortStableFunc(list, func(a, b [2]int64) int {
		if descending {
			a, b = b, a
		}
		return cmp.Compare(a[0], b[0])
	})
	out := list[:0]
	for i, p := range list {
		if n := len(out); n > 0 && out[n-1][0] == p[0] {
			// The sort is stable, so the later of two pairs with the same first number was also
			// added later. This holds in both directions because descending only reverses the order
			// of different numbers.
			out[n-1] = p
			continue
		}
		out = append(out, list[i])
	}
	f.pairs[path] = out
}

func (f *faults) print(e *tool.Env, head, format string) {
	for _, path := range java.StringOrder(f.files, 0) {
		e.Errorf("%s%s", head, path)
		for _, p := range f.pairs[path] {
			e.Errorf(format, p[0], p[1])
		}
	}
}

// cleanJavaPath normalizes a path like java.io.File: it removes duplicate and trailing slashes.
func cleanJavaPath(path string) string {
	var b strings.Builder
	for i := 0; i < len(path); i++ {
		if path[i] == '/' && i > 0 && path[i-1] == '/' {
			continue
		}
		b.WriteByte(path[i])
	}
	if out := b.String(); len(out) > 1 {
		return strings.TrimSuffix(out, "/")
	}
	return b.String()
}

// base works like File.getName.
func base(path string) string { return path[strings.LastIndexByte(path, '/')+1:] }

// absolute works like File.getAbsolutePath, which doesn't resolve "." and "..".
func absolute(path string) string {
	if strings.HasPrefix(path, "/") {
		return path
	}
	dir, err := os.Getwd()
	if err != nil {
		return path
	}
	if path == "" {
		return dir
	}
	return strings.TrimSuffix(dir, "/") + "/" + path
}

// beside returns the path of the same segment's file with the given suffix.
func beside(path, suffix string) string {
	path = absolute(path)
	name := base(path)
	first, _, _ := strings.Cut(name, ".")
	return strings.TrimSuffix(path, name) + first + suffix
}

// firstOffset returns the offset at the start of a file name.
func firstOffset(path string) (int64, error) {
	first, _, _ := strings.Cut(base(path), ".")
	n, err := strconv.ParseInt(first, 10, 64)
	if err != nil {
		return 0, notANumber(first)
	}
	return n, nil
}

func notANumber(s string) error {
	return &client.JavaError{Class: "java.lang.NumberFormatException", Text: fmt.Sprintf("For input string: %q", s)}
}

// fileError returns the exception that Java throws for a file system error.
func fileError(path string, err error) error {
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return &client.JavaError{Class: "java.nio.file.NoSuchFileException", Text: path}
	case errors.Is(err, fs.ErrPermission):
		return &client.JavaError{Class: "java.nio.file.AccessDeniedException", Text: path}
	}
	text := err.Error()
	var p *fs.PathError
	if errors.As(err, &p) {
		text = p.Err.Error()
	}
	return &client.JavaError{Class: "java.io.IOException", Text: text}
}
