package sim

// This file checks the promises of package cut, as X1 to X4, and these rules:
//
//	X5: records outside transactions stay at their offsets
//	X6: each record that the cut aborts is in a file
//	X7: nothing is deleted or compacted away that an application needs after the cut
//	X8: all replicas agree, and the receipt has no doubt without a cause

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/cut"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/standby"
)

// longestLag is how old a simulated standby's knowledge gets while no broker fails.
const longestLag = 2500 * time.Millisecond

var workName = regexp.MustCompile(`<(app\d|copier) \d+>`)

// readCommitted returns the names of the work in some batches, by what read_committed makes of it.
func readCommitted(batches []record.Batch) (visible, aborted []string) {
	open := map[kafka.ProducerID][]string{}
	for _, b := range batches {
		for r, err := range b.All() {
			must(err)
			switch id := b.ProducerID(); {
			case !b.Transactional():
				visible = append(visible, string(workName.Find(r.Value)))
			case !b.Control():
				open[id] = append(open[id], string(workName.Find(r.Value)))
			case slices.Equal(r.Key, record.Commit.Key()):
				visible, open[id] = append(visible, open[id]...), nil
			default:
				aborted, open[id] = append(aborted, open[id]...), nil
			}
		}
	}
	return visible, aborted
}

// lastBalances returns each application's last visible record.
func lastBalances(visible []string) map[string]string {
	last := map[string]string{}
	for _, name := range visible {
		last[workName.FindStringSubmatch(name)[1]] = name
	}
	return last
}

func (s *cutScript) awaitEqualReplicas(brokers []*raftNode) {
	content := func(l *storage.Log) string {
		if l.Partition().Topic == balances {
			visible, _ := readCommitted(batchesOf(l, 0))
			return fmt.Sprint(lastBalances(visible))
		}
		return contentOf(l, 0)
	}
	s.await("X8: equal replicas", func() string {
		for _, p := range s.allPartitions() {
			leader := s.west.awaitLeader(p.Topic, p.Partition).Log()
			for _, n := range brokers {
				r := n.replicaOf(p.Topic, p.Partition)
				stable := r != nil && r.Log().LastStableOffset(r.HighWatermark()) == leader.EndOffset()
				if !stable || (p.Topic != input && p.Topic != jobs && content(r.Log()) != content(leader)) {
					return fmt.Sprintf("%v on broker %d", p, n.id)
				}
			}
		}
		return ""
	})
}

// check returns the transactions that are committed.
func (s *cutScript) check(arrived map[kafka.TopicPartition][]record.Batch) map[*work]bool {
	s.awaitEqualReplicas(s.west.brokers)
	c := standby.CutStateOf(s.west.image())
	s.Log("the cut is %+v", c)
	s.east.c.Stats["commits aborted"] += int(c.Aborted)
	s.east.c.Stats["commits completed"] += len(c.Commits)
	for _, doubt := range c.Doubts {
		clocks, crashes := s.skewed && strings.Contains(doubt, "clocks"), s.brokersFail && strings.Contains(doubt, "have crashed")
		require(clocks || crashes || strings.Contains(doubt, "--leave-out"), "X8: %s", doubt)
	}
	visible := map[kafka.TopicPartition][]string{}
	for _, p := range s.allPartitions() {
		batches := batchesOf(s.west.awaitLeader(p.Topic, p.Partition).Log(), 0)
		visible[p], _ = readCommitted(batches)
		s.checkArrived(p, arrived[p], batches)
	}
	stays := s.checkAtomic(visible)
	if !s.skewed {
		s.checkOrder(stays)
	}
	s.checkNoNeedlessAbort(stays)
	s.checkGroups(visible)
	needsInput := c.Groups.Time < s.purged.UnixMilli()
	require(!needsInput || s.west.awaitLeader(input, 0).Log().LogStartOffset() == 0, "X7: the input is deleted")
	s.events.check(c, arrived, stays)
	return stays
}

// checkArrived compares a log with what it had before the promotion.
func (s *cutScript) checkArrived(p kafka.TopicPartition, before, after []record.Batch) {
	if p.Topic == input || p.Topic == balances || p.Topic == jobs {
		return
	}
	require(len(after) >= len(before), "X5: %v has lost batches", p)
	for i, b := range before {
		same := after[i].BaseOffset() == b.BaseOffset() && after[i].CRC() == b.CRC()
		require(same || b.Control() || kafka.IsInternalTopic(p.Topic), "X5: offset %d of %v has changed", b.BaseOffset(), p)
	}
	var saved []byte
	for _, n := range s.west.brokers {
		must(storage.SavedTails(n.replicaOf(p.Topic, p.Partition).Log(), func(name string, _, _ kafka.Offset) {
			b, err := n.disk.ReadFile(name, 1<<30)
			must(err)
			saved = append(saved, b...)
		}))
	}
	_, aborted := readCommitted(after)
	for _, w := range s.transactions {
		byCut := !w.acknowledged.IsZero() && slices.Contains(aborted, w.name)
		require(!byCut || strings.Count(string(saved), w.name) >= count(aborted, w.name), "X6: %s isn't saved for %v", w.name, p)
	}
}

func count[T comparable](all []T, x T) (n int) {
	for _, y := range all {
		if x == y {
			n++
		}
	}
	return n
}

// checkAtomic returns the transactions that are committed.
func (s *cutScript) checkAtomic(visible map[kafka.TopicPartition][]string) map[*work]bool {
	stays, lastCommit, lastBalance := map[*work]bool{}, map[string]string{}, map[string]string{}
	for _, w := range s.transactions {
		stays[w] = slices.ContainsFunc(w.wrote, func(p kafka.TopicPartition) bool { return slices.Contains(visible[p], w.name) })
		if !stays[w] {
			continue
		}
		require(!w.asked.IsZero(), "X1: %s is visible, but was never committed", w.name)
		lastCommit[w.by] = w.name
		for _, p := range w.wrote {
			if p.Topic == balances {
				lastBalance[w.by] = w.name
			}
			exempt := p == s.leftOut || (p.Topic == balances && s.compactsCopy) || (p.Topic == credits && !s.events.creditsID.IsZero())
			require(exempt || count(visible[p], w.name) == count(w.wrote, p), "X1: %s is torn in %v", w.name, p)
		}
	}
	got := lastBalances(visible[kafka.TopicPartition{Topic: balances}])
	require(fmt.Sprint(got) == fmt.Sprint(lastBalance), "X7: the balances are %v, not %v", got, lastBalance)
	for i := range 3 {
		a := s.newClient(s.west, fmt.Sprint("app", i))
		got := a.lastCommit()
		require(got == lastCommit[a.name], "X1: the group is at %q, but its output at %q", got, lastCommit[a.name])
	}
	return stays
}

func (s *cutScript) checkOrder(stays map[*work]bool) {
	for _, gone := range s.transactions {
		if stays[gone] || gone.acknowledged.IsZero() {
			continue
		}
		for _, w := range s.transactions {
			require(!stays[w] || w.asked.Before(gone.acknowledged), "X2: %s stays, but may depend on %s", w.name, gone.name)
		}
	}
}

// completeUntil returns a time up to which the standby must know that some partitions are complete.
func (s *cutScript) completeUntil(partitions ...kafka.TopicPartition) time.Time {
	until := s.Now
	for _, p := range partitions {
		at := s.stopped[p].Add(-longestLag)
		if s.brokersFail || s.skewed {
			at = s.proven
		}
		// The last list of topics may be stale, so a recent commit in a deleted one counts as
		// incomplete.
		if p.Topic == credits && !s.events.creditsID.IsZero() {
			at = at.Add(-cut.StaleList * time.Millisecond)
		}
		holdsBack := p != s.leftOut || s.brokersFail || s.skewed
		if holdsBack && at.Before(until) {
			until = at
		}
	}
	return until
}

// allCompleteUntil is completeUntil for all partitions, also of a topic that was deleted.
func (s *cutScript) allCompleteUntil() time.Time {
	return s.completeUntil(append(s.allPartitions(), kafka.TopicPartition{Topic: credits})...)
}

func (s *cutScript) checkNoNeedlessAbort(stays map[*work]bool) {
	firstDoubt := s.completeUntil(kafka.TopicPartition{Topic: kafka.TransactionStateTopic}, kafka.TopicPartition{Topic: kafka.TransactionStateTopic, Partition: 1})
	for _, w := range s.transactions {
		whole := !w.acknowledged.IsZero() && w.acknowledged.Before(s.completeUntil(w.wrote...))
		if !whole && !w.asked.IsZero() && w.asked.Before(firstDoubt) {
			firstDoubt = w.asked
		}
	}
	for _, w := range s.transactions {
		require(stays[w] || w.acknowledged.IsZero() || !w.acknowledged.Before(firstDoubt), "X3: %s is aborted without need", w.name)
	}
}

func (s *cutScript) checkGroups(visible map[kafka.TopicPartition][]string) {
	last := s.newClient(s.west, "copier").lastCommit()
	reached := slices.IndexFunc(s.copies, func(w *work) bool { return w.name == last })
	complete := s.allCompleteUntil()
	for i, w := range s.copies {
		p := w.wrote[0]
		missing := !w.asked.IsZero() && p != s.leftOut && !slices.Contains(visible[p], w.name)
		require(i > reached || !missing, "X4: the copier's group is at %s, but %v lacks %s", last, p, w.name)
		safe := !w.acknowledged.IsZero() && w.acknowledged.Before(complete)
		require(i <= reached || !safe, "X4: the copier's group has gone back before %s", w.name)
	}
}
