package saved

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
)

// batchesOf makes a batch of each word, with an offset for each letter:
//
//	ab    two records without a producer; "_" is an offset without a record
//	AB    two records in a transaction
//	7     a record of an idempotent producer
//	+ -   the transaction's markers
//	|     the next leader epoch begins
//	a!    a wrong checksum; "?" is a wrong length, and "^" a wrong offset
func batchesOf(next kafka.Offset, text string) (all []record.Batch) {
	var epoch kafka.LeaderEpoch
	for word := range strings.FieldsSeq(text) {
		letters := strings.TrimRight(word, "!?^")
		switch word {
		case "|":
			epoch++
			continue
		case "_":
		default:
			b := batchOf(next, epoch, letters)
			if at, ok := map[string]int{"!": len(b) - 1, "?": 9, "^": 5}[word[len(letters):]]; ok {
				b[at]++
			}
			all = append(all, b)
		}
		next += int64(len(letters))
	}
	return all
}

func batchOf(base kafka.Offset, epoch kafka.LeaderEpoch, letters string) record.Batch {
	o := record.DefaultBatchOptions(base)
	o.LeaderEpoch = epoch
	switch c := letters[0]; {
	case c == '+':
		return record.MarkerBatch(base, epoch, 1, 1, 0, record.Marker{Type: record.Commit})
	case c == '-':
		return record.MarkerBatch(base, epoch, 1, 1, 0, record.Marker{Type: record.Abort})
	case c <= '9':
		o.ProducerID, o.ProducerEpoch, o.BaseSequence = 2, 0, int32(c)
	case c <= 'Z':
		o.ProducerID, o.ProducerEpoch, o.BaseSequence, o.Transactional = 1, 0, int32(c), true
	}
	builder := record.NewBuilder(o)
	for i, c := range []byte(letters) {
		if c != '_' {
			builder.AppendAt(base+int64(i), 1, nil, []byte{c})
		}
	}
	b, err := builder.Build()
	if err != nil {
		panic(err)
	}
	return b
}

// logOf returns a log whose leader sends some batches at a time.
func logOf(text string, perFetch int) *Log {
	all := batchesOf(0, text)
	l := &Log{Start: all[0].BaseOffset(), End: all[len(all)-1].NextOffset(), Compacted: strings.Contains(text, "_")}
	l.LastStable = l.End
	var aborts []span
	for _, b := range all {
		if b.Control() {
			if outcomeOfMarker(b) == aborted {
				aborts = append(aborts, span{first: l.LastStable, last: b.BaseOffset()})
			}
			l.LastStable = l.End
		} else if b.Transactional() {
			l.LastStable = min(l.LastStable, b.BaseOffset())
		}
	}
	l.Fetch = func(offset kafka.Offset, readCommitted bool) (*kmsg.FetchResponseTopicPartition, error) {
		rest := slices.DeleteFunc(slices.Clone(all), func(b record.Batch) bool {
			return b.LastOffset() < offset || (readCommitted && b.BaseOffset() >= l.LastStable)
		})
		p := &kmsg.FetchResponseTopicPartition{RecordBatches: slices.Concat(rest[:min(len(rest), perFetch)]...)}
		for _, s := range aborts {
			if readCommitted && s.last >= offset {
				p.AbortedTransactions = append(p.AbortedTransactions, kmsg.FetchResponseTopicPartitionAbortedTransaction{ProducerID: 1, FirstOffset: s.first})
			}
		}
		return p, nil
	}
	return l
}

func fileOf(path string, content []byte) *File {
	return &File{Path: path, Content: bytes.NewReader(content), Size: int64(len(content))}
}

func diverged(first kafka.Offset, text string) *File {
	return fileOf(fmt.Sprint(first, ".diverged"), slices.Concat(batchesOf(first, text)...))
}

func savedByCut(first kafka.Offset, text string) *File {
	return fileOf(fmt.Sprint(first, ".cut-7.diverged"), slices.Concat(batchesOf(first, text)...))
}

func aside(first kafka.Offset, text string) *File {
	return fileOf(fmt.Sprint(first, ".log.aside"), slices.Concat(batchesOf(first, text)...))
}

func verdictsOf(log *Log, files ...*File) (string, error) {
	var all []string
	p, err := NewPartition(files, log)
	if err == nil {
		err = p.Each(func(r *record.Record, v Verdict) error {
			all = append(all, fmt.Sprintf("%s:%v", r.Value, v))
			return nil
		})
	}
	return strings.Join(all, " "), err
}

func TestVerdicts(t *testing.T) {
	f := func(log, want string, files ...*File) {
		t.Helper()
		for _, perFetch := range []int{1, 100} {
			if got, err := verdictsOf(logOf(log, perFetch), files...); got != want || err != nil {
				t.Errorf("got %q, %v; want %q", got, err, want)
			}
		}
	}
	// Elections, and the files of several replicas.
	f("a | x", "b:lost c:lost", diverged(1, "bc"))
	f("a | x", "b:lost c:lost", diverged(1, "b c"), diverged(1, "b"), diverged(2, "| c"))
	f("a", "b:lost x:lost", diverged(1, "b"), diverged(1, "| x"))
	f("a | b x", "a:in-log b:in-log c:lost", diverged(0, "a b c"))
	f("a | x y 2", "1:lost 2:in-log", diverged(1, "1 2"))

	// Transactions.
	f("a", "A:lost B:aborted b:lost C:lost D:unknown", diverged(1, "A + B b - C + D"))
	f("a", "A:lost", diverged(1, "A"), diverged(1, "A +"))
	f("a", "A:unknown", diverged(1, "A"), diverged(2, "| +"))
	f("a", "A:lost", aside(1, "A"), aside(2, "+"))
	f("A - B +", "A:aborted B:in-log", diverged(0, "A - B"))
	f("A b", "A:unknown b:in-log", diverged(0, "A b +"))

	// The log has aborted what a file has committed.
	f("| A b - B -", "A:lost B:unknown", diverged(0, "A _ + B"))
	f("A - B b | -", "B:lost C:lost", diverged(4, "C +"))
	f("A | -", "A:lost", diverged(0, "A"), diverged(1, "+"))
	f("A | -", "A:aborted B:lost", diverged(1, "- B +"))
	f("A b - B | -", "A:unknown b:in-log B:lost", diverged(1, "b _ B +"))
	f("a | X -", "", diverged(2, "+"))

	// Retention and compaction.
	f("_ b", "a:removed b:in-log", diverged(0, "a b"))
	f("a_c _ e", "a:in-log b:removed c:in-log d:removed e:in-log f:lost", aside(0, "abc d e f"), diverged(0, "a_c"))

	// The cleaner has removed what a cut has aborted, and later the markers too.
	f("a | _ - _ - x", "A:lost B:lost", savedByCut(1, "A + B +"))
	f("a | _ _ _ _ x", "A:lost B:lost", savedByCut(1, "A + B +"))
	f("a | _ - x", "A:lost", savedByCut(1, "A"), diverged(1, "A +"))
	f("a | _ - x", "A:unknown", savedByCut(1, "A"))
	f("a | _ _ + _ - x", "b:removed A:removed B:lost", savedByCut(1, "b A + B +"))
	f("a | _ + x", "A:removed", savedByCut(1, "A"), diverged(1, "A +"))
	f("_ - x", "A:removed", savedByCut(0, "A +"))

	// Damage.
	f("a", "b:lost e:lost", diverged(1, "b c! d! e"))
	f("a", "b:lost d:unknown", diverged(1, "b c? d"))
	f("a", "b:lost c:lost d:lost", diverged(1, "b c? d"), diverged(1, "b c d!"), diverged(3, "d"))
	f("a", "b:lost d:lost", diverged(1, "b c^ d"))
	f("a b", "b:unknown", aside(1, "b^"))
	f("a", "A:unknown B:lost", diverged(1, "A -! B +"))
}

// FuzzFile begins with a file that is truncated, or changed, at every byte.
func FuzzFile(f *testing.F) {
	whole := slices.Concat(batchesOf(1, "A - B + c")...)
	for i := range whole {
		f.Add([]byte(whole[:i]))
		changed := bytes.Clone(whole)
		changed[i] ^= 0x82
		f.Add(changed)
	}
	f.Fuzz(func(t *testing.T, content []byte) {
		got, _ := verdictsOf(logOf("a", 1), fileOf("1.diverged", content))
		if len(content) == len(whole) && strings.Contains(got, "A:lost") {
			t.Errorf("an aborted record counts as lost: %s", got)
		}
	})
}
