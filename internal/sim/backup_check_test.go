package sim

// This file checks each point that is listed, except for what it names as lacking:
//
//	B1: a transaction is committed in all its partitions, or in none
//	B2: no commit stays that may depend on an undone one, and no group is ahead of its output
//	B3: it has all that was committed before it began, and before a deletion that it repeats
//	B4: it has the source's records at their offsets; a compacted log has the right values
//	B5: objects never change, and a run deletes none
//	B6: it reads the same until it has expired, and the newest never expires
//	B7: there is no warning and no lack without a cause
//	B8: it names each log that doesn't continue the run's last point, and has the dropped copy
//	B9: a partition that can't be read holds up no point, and the point names it
//	B10: the last point that has a partition whole stays while all newer points lack it

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/cutlog"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/record"
)

// backupCheck has what the source has committed, and what the points have made of it.
type backupCheck struct {
	history   map[kafka.TopicPartition][]record.Batch // never compacted
	scratches map[uint64]bool                         // the digest of each state of that log
	purges    map[kafka.Offset]time.Time              // when the input got a log start

	points        map[string]*restoredPoint
	expiredBefore time.Time

	listed   []archive.Listed // at the last read
	expiries int              // that are running
	// seenByAll has the points that were listed before the first of them began.
	seenByAll []archive.Listed
}

type restoredPoint struct {
	*backup.Point
	batches map[kafka.TopicPartition][]record.Batch
	digest  uint64
	behind  map[string]bool
	dropped map[*backup.Log][]record.Batch
}

func newBackupCheck() backupCheck {
	return backupCheck{
		history: map[kafka.TopicPartition][]record.Batch{}, scratches: map[uint64]bool{0: true},
		purges: map[kafka.Offset]time.Time{}, points: map[string]*restoredPoint{},
	}
}

// noteHistory must precede each removal of records.
func (s *backupScript) noteHistory() {
	for _, p := range s.allPartitions() {
		for _, n := range s.east.brokers {
			r, end := n.replicaOf(p.Topic, p.Partition), kafka.Offset(0)
			if known := s.history[p]; known != nil {
				end = known[len(known)-1].NextOffset()
			}
			if p.Topic == scratch || r == nil || !n.serves() || r.HighWatermark() <= end {
				continue
			}
			for _, b := range batchesOf(r.Log(), end) {
				if b.NextOffset() <= r.HighWatermark() {
					s.history[p] = append(s.history[p], b)
				}
			}
		}
	}
}

func (k *backupCheck) noteScratch(log *storage.Log) {
	if log.Partition().Topic == scratch {
		k.scratches[sumOfDigests(batchesOf(log, 0))] = true
	}
}

func sumOfDigests(batches []record.Batch) (sum uint64) {
	for _, b := range batches {
		sum += b.Digest()
	}
	return sum
}

func (s *backupScript) readNew()    { s.readPoints(false) }
func (s *backupScript) readListed() { s.readPoints(true) }

func (s *backupScript) readPoints(again bool) {
	store := archive.Open(archive.Options{Bucket: &s.bucket, Prefix: backupPrefix, Key: s.key, Runtime: instantRuntime{}}, s.east.c.id())
	listed, err := store.Points(context.Background())
	must(err)
	require(len(listed) > 0 || len(s.points) == 0, "B6: all points have expired")
	for _, id := range slices.Sorted(maps.Keys(s.points)) {
		stays := slices.ContainsFunc(listed, func(l archive.Listed) bool { return l.ID == id })
		require(stays || s.points[id].Time.Before(s.expiredBefore), "B6: point %s has expired too early", id)
	}
	s.listed = listed
	for _, l := range listed {
		if first := s.points[l.ID]; first == nil {
			s.points[l.ID] = readPoint(store, l.ID)
		} else if again {
			require(readPoint(store, l.ID).digest == first.digest, "B6: point %s has changed", l.ID)
		}
	}
}

func (s *backupScript) beginExpiry() {
	s.readNew()
	if s.expiries == 0 {
		s.seenByAll = s.listed
	}
	s.expiries++
}

// endExpiry checks B10.
func (s *backupScript) endExpiry() {
	s.expiries--
	s.readNew()
	for _, gone := range s.seenByAll {
		if slices.Contains(s.listed, gone) {
			continue
		}
		p := s.points[gone.ID]
		verdict := backup.Judge(&p.Summary)
		for _, log := range p.Logs {
			require(verdict.Lacks(log.Name()) || !s.allLaterLack(p, log), "B10: point %s had the last copy of %v", p.ID, log.Name())
		}
	}
}

// allLaterLack is false if the source has deleted the log's topic.
func (s *backupScript) allLaterLack(p *restoredPoint, log backup.Log) bool {
	for _, later := range s.points { // in any order
		recreated := slices.ContainsFunc(later.Logs, func(l backup.Log) bool { return l.Topic == log.Topic && l.TopicID != log.TopicID })
		if later != p && serialOf(later) >= serialOf(p) && (recreated || !backup.Judge(&later.Summary).Lacks(log.Name())) {
			return false
		}
	}
	return true
}

// serialOf adds the second part of a point's ID to its time.
func serialOf(p *restoredPoint) int64 {
	ahead, err := strconv.ParseInt(strings.Split(p.ID, "-")[1], 10, 64)
	must(err)
	return p.Time.UnixMilli() + ahead
}

func readPoint(store *archive.Store, id string) *restoredPoint {
	ctx := context.Background()
	point, err := store.Point(ctx, id)
	require(err == nil, "B6: %v", err)
	contents, err := store.Contents(ctx, point, nil)
	require(err == nil, "B6: point %s: %v", id, err)
	p := &restoredPoint{Point: point, batches: map[kafka.TopicPartition][]record.Batch{}, behind: map[string]bool{}}
	must(contents.Read(ctx, nil, func(chunks []archive.Chunk) error {
		for _, c := range chunks {
			for b, rest, _ := record.Next(slices.Clone(c.Batches)); b != nil; b, rest, _ = record.Next(rest) {
				p.batches[c.Log.Name()] = append(p.batches[c.Log.Name()], b)
				p.digest += b.Digest()
			}
		}
		return nil
	}))
	p.dropped = map[*backup.Log][]record.Batch{}
	contents, err = store.Contents(ctx, point.WithDropped(), nil)
	require(err == nil, "B8: point %s: %v", id, err)
	must(contents.Read(ctx, nil, func(chunks []archive.Chunk) error {
		for _, c := range chunks {
			for b, rest, _ := record.Next(slices.Clone(c.Batches)); b != nil; b, rest, _ = record.Next(rest) {
				p.dropped[c.Log] = append(p.dropped[c.Log], b)
			}
		}
		return nil
	}))
	for _, lack := range point.Lacks {
		for _, name := range lack.Names {
			p.behind[name] = p.behind[name] || lack.Kind == backup.Behind
		}
	}
	return p
}

// checkDropped compares the log of scratch in two points of a run, which has had no error between
// them. After an error it may have gone on from another state.
func (s *backupScript) checkDropped(before, after *restoredPoint) {
	name := kafka.TopicPartition{Topic: scratch}
	begins := func(with, log []record.Batch) bool {
		return len(with) <= len(log) && sumOfDigests(log[:len(with)]) == sumOfDigests(with)
	}
	if begins(before.batches[name], after.batches[name]) {
		return
	}
	s.east.c.Stats["copies dropped"]++
	kept := false
	for log, batches := range after.dropped { // in any order
		kept = kept || (log.Topic == scratch && begins(before.batches[name], batches))
	}
	require(kept && (after.Has(backup.Forked) || after.Has(backup.Deleted)), "B8: point %s has lost records of %v in silence", after.ID, name)
}

func (s *backupScript) checkAll() {
	s.until("the last markers", s.isSettled)
	s.noteHistory()
	committed := map[string]bool{}
	for n := range int32(coordinatorPartitions) {
		names, _ := readCommitted(s.history[kafka.TopicPartition{Topic: kafka.ConsumerOffsetsTopic, Partition: n}])
		for _, name := range names {
			committed[name] = true
		}
	}
	stats := s.east.c.Stats
	for _, id := range slices.Sorted(maps.Keys(s.points)) {
		p := s.points[id]
		s.Log("checking point %s: %+v", id, p.Logs)
		stats["points"]++
		if slices.ContainsFunc(p.Layers, func(l backup.Layer) bool { return l.Level > 0 }) {
			stats["points with merged layers"]++
		}
		if p.Has(backup.Behind) {
			stats["points behind"]++
		}
		for _, log := range p.Logs {
			s.checkLog(p, &log)
			stats["commits undone"] += len(log.Undone)
			if slices.ContainsFunc(log.Open, func(o backup.Open) bool { return o.Commits }) {
				stats["commits completed"]++
			}
		}
		if s.mayBeTorn(p) {
			stats["points that may be torn"]++
		} else {
			s.checkCut(p, committed)
		}
	}
}

func (s *backupScript) mayBeTorn(p *restoredPoint) bool {
	for _, lack := range p.Lacks {
		if lack.Kind == backup.Torn && !strings.Contains(lack.Text, "clocks") {
			require(s.brokersFail, "B7: %v", lack)
			return true
		}
	}
	return slices.ContainsFunc(p.Logs, func(l backup.Log) bool { return kafka.IsInternalTopic(l.Topic) && p.behind[l.Name().String()] })
}

// checkLog checks what holds whatever the cut.
func (s *backupScript) checkLog(p *restoredPoint, log *backup.Log) {
	got, end, open := p.batches[log.Name()], log.Start, map[kafka.ProducerID]bool{}
	for _, b := range got {
		require(b.BaseOffset() >= end && b.ProducerID() <= p.HighestProducer, "B4: %v has a wrong batch at offset %d", log.Name(), b.BaseOffset())
		end, open[b.ProducerID()] = b.NextOffset(), b.Transactional() && !b.Control()
	}
	require(end == log.RestoredEnd(), "B4: %v ends at %d", log.Name(), end)
	require(!slices.Contains(slices.Collect(maps.Values(open)), true), "B1: %v has an open transaction", log.Name())

	want := slices.DeleteFunc(slices.Clone(s.history[log.Name()]), func(b record.Batch) bool { return b.NextOffset() <= log.Start || b.BaseOffset() >= log.End })
	switch {
	case log.Topic == scratch:
		require(s.scratches[sumOfDigests(got)], "B4: %v mixes two logs", log.Name())
	case log.Topic == table && !p.behind[log.Name().String()]:
		require(maps.Equal(valuesOf(got), valuesOf(want)), "B4: the table has %v instead of %v", valuesOf(got), valuesOf(want))
	case !slices.Contains(compactedTopics, log.Topic):
		same := func(a, b record.Batch) bool { return bytes.Equal(a, b) || (a.Control() && b.Control()) }
		require(slices.EqualFunc(got[:len(got)-len(log.Open)], want, same), "B4: %v differs from the source", log.Name())
	}
}

func valuesOf(batches []record.Batch) map[string]string {
	values := map[string]string{}
	for _, b := range batches {
		for r, err := range b.All() {
			must(err)
			values[string(r.Key)] = string(r.Value)
			if r.Value == nil {
				delete(values, string(r.Key))
			}
		}
	}
	return values
}

// checkCut takes each group's last commit as the verdict on its transactions.
func (s *backupScript) checkCut(p *restoredPoint, committed map[string]bool) {
	visible, lastCommit := map[kafka.TopicPartition][]string{}, map[string]string{}
	complete := p.Began.Add(-s.runs[p.ID[strings.LastIndex(p.ID, "-")+1:]].ahead)
	for _, log := range p.Logs {
		names, _ := readCommitted(p.batches[log.Name()])
		visible[log.Name()] = slices.DeleteFunc(names, func(name string) bool { return name == "" })
		if log.Topic == kafka.ConsumerOffsetsTopic {
			maps.Copy(lastCommit, lastBalances(visible[log.Name()]))
		}
		if purged := s.purges[log.Start]; log.Topic == input && purged.After(complete) {
			complete = purged
		}
	}
	stays, reached := map[*work]bool{}, map[string]bool{}
	for _, w := range slices.Backward(slices.Concat(s.transactions, s.copies)) {
		isLast := lastCommit[w.by] == w.name
		require(!isLast || committed[w.name], "B1: %s is visible, but was never committed", w.name)
		reached[w.by] = reached[w.by] || isLast
		stays[w] = reached[w.by] && committed[w.name]
		require(stays[w] || w.acknowledged.IsZero() || !w.acknowledged.Before(complete), "B3: %s is missing", w.name)
	}
	s.checkWhole(p, stays, visible)
	s.checkDecisions(p, stays, committed)
	for _, w := range s.copies {
		to := w.wrote[0]
		require(!stays[w] || p.behind[to.String()] || slices.Contains(visible[to], w.name), "B2: the copier is ahead of %s", w.name)
	}
	if !s.skewed {
		s.checkOrder(stays)
	}
}

func (s *backupScript) checkWhole(p *restoredPoint, stays map[*work]bool, visible map[kafka.TopicPartition][]string) {
	want, table := map[string]string{}, kafka.TopicPartition{Topic: balances}
	for _, w := range s.transactions {
		if stays[w] && slices.Contains(w.wrote, table) {
			want[w.by] = w.name
		}
		for _, to := range inTransactions[:2] {
			n := count(visible[to], w.name)
			whole := n == count(w.wrote, to) || p.behind[to.String()]
			require((stays[w] && whole) || (!stays[w] && n == 0), "B1: %s is torn in %v", w.name, to)
		}
	}
	got := lastBalances(visible[table])
	require(p.behind[table.String()] || maps.Equal(got, want), "B1: the balances are %v, not %v", got, want)
}

// checkDecisions checks that no coordinator would confirm an undone commit.
func (s *backupScript) checkDecisions(p *restoredPoint, stays map[*work]bool, committed map[string]bool) {
	const prepareCommit, completeCommit = 2, 4
	undone := map[string]time.Time{} // the first of each application
	for _, w := range slices.Backward(s.transactions) {
		if committed[w.name] && !stays[w] && !s.skewed {
			undone[w.by] = w.asked
		}
	}
	for n := range int32(coordinatorPartitions) {
		for _, b := range p.batches[kafka.TopicPartition{Topic: kafka.TransactionStateTopic, Partition: n}] {
			for r, err := range b.All() {
				must(err)
				id, v := cutlog.TransactionOf(r)
				commits := v != nil && (v.TransactionStatus == prepareCommit || v.TransactionStatus == completeCommit)
				from, has := undone[id]
				require(!commits || !has || r.Timestamp < from.UnixMilli(), "B1: the coordinator has an undone commit of %s", id)
			}
		}
	}
}
