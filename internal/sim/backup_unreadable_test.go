package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/record"
)

// TestBackupWithUnreadableBatch lets every fetch of one batch fail, as after the loss of a tiered
// object. The batch before it can be read, so each failure is followed by a successful proof.
func TestBackupWithUnreadableBatch(t *testing.T) {
	sweep(t, 8, backUpUnreadable, "unread partitions reported")
}

// unreadableBatch is a batch of the topic output that the source can't send.
type unreadableBatch struct {
	offset kafka.Offset
	answer int // one of the constants below
}

const (
	answersError = iota
	answersErrorOrNothing
	answersNothing
	answersCorrupt
	unreadableAnswers
)

func backUpUnreadable(w *World) (*RaftCluster, error) {
	s := newBackupScript(w)
	s.storeFails, s.crashes, s.brokersFail = false, false, false
	return s.east.c, s.play(func() {
		s.startSource()
		s.ending = true // nothing else may keep a partition behind
		end := func() kafka.Offset { return s.east.awaitLeader(output, 0).HighWatermark() }
		grow := func() {
			from := end()
			s.writePlain(output, 3, false)
			s.until("more output", func() bool { return end() >= from+3 })
		}
		grow()
		must(s.run(true))
		grow()
		s.unreadable = &unreadableBatch{end(), int(w.Seed % unreadableAnswers)}
		grow()

		s.requireBehindAfterRun(kafka.TopicPartition{Topic: output}.String())
		require(s.east.c.Stats["unread partitions reported"] > 0, "B9: no error is counted")
		s.unreadable = nil
		s.requireBehindAfterRun()
	})
}

// requireBehindAfterRun completes one point, and compares the partitions that it names as behind.
func (s *backupScript) requireBehindAfterRun(want ...string) {
	const longestRun = 25 * time.Second // the others' copies, and one wait for a leader that sends nothing
	done, began := false, s.Now
	s.begin(func() {
		must(s.run(true))
		done = true
	})
	for ; !done; s.sleep(100 * time.Millisecond) {
		require(s.Now.Sub(began) < longestRun, "B9: one unreadable batch holds up the point")
	}
	var got []string
	for _, lack := range s.newest.Lacks {
		if lack.Kind == backup.Behind {
			got = append(got, lack.Names...)
		}
	}
	require(slices.Equal(got, want), "B9: the point names %v as behind, and not %v", got, want)
}

// spoil changes a response as if the source had the unreadable batch.
func (s *backupScript) spoil(resp *kmsg.FetchResponse) {
	for _, t := range resp.Topics {
		if t.TopicID != s.east.image().Topic(output).ID {
			continue
		}
		p := &t.Partitions[0]
		before := 0
		b, rest, _ := record.Next(p.RecordBatches)
		for ; b != nil && b.LastOffset() < s.unreadable.offset; b, rest, _ = record.Next(rest) {
			before += len(b)
		}
		if b == nil {
			continue
		}
		if s.unreadable.answer == answersCorrupt {
			p.RecordBatches = slices.Clone(p.RecordBatches)
			p.RecordBatches[before+len(b)-1] ^= 1
			continue
		}
		p.RecordBatches = p.RecordBatches[:before]
		fails := s.unreadable.answer == answersError || (s.unreadable.answer == answersErrorOrNothing && s.oneIn(2))
		if before == 0 && fails {
			p.ErrorCode = kerr.KafkaStorageError.Code
		}
	}
}
