package cutlog

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/cut"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// The cut is at 200, and its window begins at 100. The groups' partition starts at offset 10.
var testCut = &cut.Cut{
	Window: cut.Window{Since: 100, Until: 1000}, Transactions: cut.Limit{Time: 200}, Groups: cut.Limit{Time: 200},
	Starts: map[string][]kafka.Offset{"orders": {10}},
}

// batchesOf makes a batch of each word. All are about one position of the group g.
//
//	( |      the window begins; the cut
//	40 T40   a commit, outside and inside a transaction; M40 was made long before it was written
//	+ -      the transaction's markers
//	x        a tombstone
//	S40 U40  a share partition's snapshot and update; R40 is a snapshot of the next state epoch
//	S40*     the same, with a finished record above the start offset
func batchesOf(t *testing.T, text string) (all []record.Batch) {
	now, stateEpoch := int64(50), int32(0)
	for word := range strings.FieldsSeq(text) {
		base := kafka.Offset(len(all))
		switch word {
		case "(", "|":
			now = map[string]int64{"(": 150, "|": 250}[word]
			continue
		case "+", "-":
			kind := map[string]record.ControlType{"+": record.Commit, "-": record.Abort}[word]
			all = append(all, record.MarkerBatch(base, 0, now, 1, 0, record.Marker{Type: kind}))
			continue
		}
		o := record.DefaultBatchOptions(base)
		o.LeaderEpoch = 0
		offset, _ := strconv.ParseInt(strings.Trim(word, "TMSUR*"), 10, 64) // 0 for a tombstone
		commit := &schema.OffsetCommitValue{Offset: offset, CommitTimestamp: now, TopicID: kafka.UUID{1}}
		var key, value schema.Record = &schema.OffsetCommitKey{Group: "g", Topic: "orders"}, commit
		version := int16(4)
		switch word[0] {
		case 'T':
			o.Transactional, o.ProducerID, o.ProducerEpoch, o.BaseSequence = true, 1, 0, 0
		case 'M':
			commit.CommitTimestamp = 1
		case 'U':
			key, value, version = &schema.ShareUpdateKey{GroupID: "g"}, &schema.ShareUpdateValue{StartOffset: offset}, 0
		case 'S', 'R':
			stateEpoch += int32(strings.Count(word, "R"))
			snapshot := &schema.ShareSnapshotValue{StartOffset: offset, StateEpoch: stateEpoch}
			snapshot.StateBatches = make([]schema.ShareSnapshotValueStateBatch, strings.Count(word, "*"))
			key, value, version = &schema.ShareSnapshotKey{GroupID: "g"}, snapshot, 0
		}
		k, err := schema.AppendKey(nil, key)
		must.Succeed(t, err)
		v, err := schema.AppendValue(nil, value, version)
		must.Succeed(t, err)
		if word == "x" {
			v = nil
		}
		builder := record.NewBuilder(o)
		builder.Append(now, k, v)
		b, err := builder.Build()
		must.Succeed(t, err)
		all = append(all, b)
	}
	return all
}

// wordsOf is the inverse, without the times and the state epochs.
func wordsOf(t *testing.T, topic string, batches []record.Batch) string {
	var words []string
	for _, b := range batches {
		if b.Control() {
			_, commits := commitMarker(b)
			words = append(words, map[bool]string{true: "+", false: "-"}[commits])
			continue
		}
		for rec, err := range b.All() {
			must.Succeed(t, err)
			p, _ := progressOf(topic, rec)
			word := fmt.Sprint(p.offset)
			switch v := p.value.(type) {
			case nil:
				word = "x"
			case *schema.ShareUpdateValue:
				word = "U" + word
			case *schema.ShareSnapshotValue:
				word = "S" + word + strings.Repeat("*", len(v.StateBatches))
			}
			if b.Transactional() {
				word = "T" + word
			}
			words = append(words, word)
		}
	}
	return strings.Join(words, " ")
}

// cutBatches returns the batches of a log after the cut.
func cutBatches(t *testing.T, topic string, batches []record.Batch) (out []record.Batch, _ *Edit) {
	fsys, now := memfs.New(), time.UnixMilli(300)
	must.Succeed(t, fsys.Mkdir("logs"))
	dir, err := storage.OpenDir("logs", storage.Options{FS: fsys, Files: storage.NewFiles(fsys, 8), ProducerExpiration: storage.Never})
	must.Succeed(t, err)
	log, err := dir.Create(kafka.TopicPartition{Topic: topic}, kafka.TopicID{2}, storage.DefaultConfig(), now)
	must.Succeed(t, err)
	must.Succeed(t, storage.CutFiles{Log: log}.Append(slices.Concat(batches...), 0, now))
	edit, err := Reader{Log: log, Now: func() time.Time { return now }}.Plan(testCut)
	must.Succeed(t, err)
	for _, b := range batches {
		if b.BaseOffset() >= edit.From {
			b, err = edit.Apply(b)
			must.Succeed(t, err)
		}
		out = append(out, b)
	}
	return out, edit
}

func TestPositions(t *testing.T) {
	topic := kafka.ConsumerOffsetsTopic
	f := func(before, want, moved string) {
		t.Helper()
		batches := batchesOf(t, before)
		after, edit := cutBatches(t, topic, batches)
		if got := wordsOf(t, topic, after); got != want {
			t.Errorf("%s: got %s, want %s", before, got, want)
		}
		if got := fmt.Sprintf("{%v %v}", edit.Moved.Back, edit.Moved.Restarted); moved != "" && got != moved {
			t.Errorf("%s: the moved groups are %s, want %s", before, got, moved)
		}
		for done := range len(batches) + 1 { // a rewrite may be interrupted after any batch
			again, edit := cutBatches(t, topic, slices.Concat(after[:done], batches[done:]))
			if got := wordsOf(t, topic, again); got != want || (done == len(batches) && edit.From != kafka.Offset(done)) {
				t.Errorf("%s: after %d batches, another cut leaves %s, and begins at %d", before, done, got, edit.From)
			}
		}
	}
	const none, back, restarted = "{[] []}", "{[g] []}", "{[] [g]}"
	f("( 20 | 30 40", "20", back)
	f("( 20 | 20", "20", none)
	f("20 ( | 30", "20", back)
	f("( 100 | 10 40", "100 10", back)
	f("( | 40", "10", restarted)
	f("( | 40 50", "10", "")
	f("( 20 | x", "20 x", none)
	f("( 20 | x 40", "20 x 10", restarted)
	f("( 5 | 40", "5 10", restarted)
	f("( 5 | 7", "5 7", restarted)
	f("( | M40", "40", none)

	f("( T20 + | T30 +", "T20 + T30 -", back)
	f("T20 ( + | T30 +", "T20 + T30 -", back)
	f("( T100 + | T40 +", "T100 + T40 -", back)
	f("( T100 + | 10 T40 +", "T100 + 10 T40 -", back)
	f("( T20 - | 40", "T20 - 10", restarted)
	f("( | T40 + T50 +", "10 - T50 -", "")
	f("( | T40", "10", restarted)

	topic = kafka.ShareGroupStateTopic
	f("( S20* | U30 S40*", "S20*", back)
	f("S20 ( | U30", "S20", back)
	f("( S100* | R10 U40", "S100* S10", back)
	f("( S20* | R25", "S20* S20", back)
	f("( | S40* U50", "S0", "")
	f("( S-1 | U40", "S-1 U0", restarted)
	f("( | S-1 U-1 U40", "S-1 U0", restarted)
}

func TestRepeats(t *testing.T) {
	f := func(batches, want string) {
		t.Helper()
		_, edit := cutBatches(t, kafka.ConsumerOffsetsTopic, batchesOf(t, batches))
		got := ""
		for _, r := range edit.Moved.Repeats["orders"] {
			got += fmt.Sprint(r.From, r.To)
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", batches, got, want)
		}
	}
	f("( 20 | 30 40", "20 40")
	f("20 ( | T30 +", "20 30")
	f("( | 40", "10 40")
	f("( 20 | 20", "")
	f("( 100 | 15", "")
	f("( 20 | 40 x", "")
}
