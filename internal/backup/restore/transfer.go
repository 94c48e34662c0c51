package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/standby"
)

// A request is full with this many bytes or partitions. A broker works on each request with one
// goroutine. The values are guesses.
const (
	requestBytes      = 1 << 20
	requestPartitions = 200
	parallelRequests  = 8
)

// transfer sends what the leaders lack. After any error it must begin again, because a new leader
// may have less than the old one has confirmed.
func (r *Restore) transfer(ctx context.Context, read Read) error {
	if err := r.findLeaders(); err != nil {
		return err
	}
	r.noteProgress()
	if misplaced := r.logsWith(func(l *log) bool { return !l.goal.Admits(l.has.LogStartOffset, l.has.EndOffset) }); misplaced != nil {
		return cmp.Or(r.setStarts(misplaced), errors.New("the logs are getting their start offsets"))
	}
	if err := r.sendBatches(ctx, read); err != nil {
		return err
	}
	// A first batch that begins before the log start offset has lowered it.
	return r.setStarts(r.logsWith(func(l *log) bool { return l.goal.LogStartOffset > 0 }))
}

// noteProgress goes by the logs, because a request that has timed out may have done its work.
func (r *Restore) noteProgress() {
	var ends kafka.Offset
	for _, l := range r.logs {
		ends += l.has.EndOffset
	}
	if ends != r.sumOfEnds {
		r.sumOfEnds = ends
		r.target.retry.NoteProgress()
	}
}

func (r *Restore) logsWith(match func(*log) bool) (logs []*log) {
	for _, l := range r.logs {
		if match(l) {
			logs = append(logs, l)
		}
	}
	return logs
}

// findLeaders fails unless all logs have one. Each object has batches of many logs, so going on
// without some would mean reading the store twice.
func (r *Restore) findLeaders() error {
	for _, l := range r.logs {
		l.leader = ""
	}
	answers, errs := r.target.askAll(standby.RestoreEnds, r.order.Point.PointID)
	for i, a := range answers {
		if a == nil {
			continue
		}
		for _, has := range a.Restore.Replicas {
			if l := r.byID[has.TopicIDPartition]; l != nil && (l.leader == "" || has.LeaderEpoch > l.has.LeaderEpoch) {
				l.has, l.leader = has, r.target.Brokers[i].Address
			}
		}
	}
	if missing := r.logsWith(func(l *log) bool { return l.leader == "" }); missing != nil {
		return cmp.Or(cmp.Or(errs...), fmt.Errorf("%d of the partitions have no leader, such as %v", len(missing), missing[0].name))
	}
	return nil
}

func (r *Restore) setStarts(logs []*log) error {
	var parts []part
	for _, l := range logs {
		parts = append(parts, part{log: l, end: l.has.EndOffset})
	}
	return r.send(parts)
}

func (r *Restore) sendBatches(ctx context.Context, read Read) error {
	unfinished := func(l *log) bool { return l.has.EndOffset != l.goal.EndOffset }
	if !slices.ContainsFunc(r.logs, unfinished) {
		return nil
	}
	if err := r.awaitFollowers(ctx); err != nil {
		return err
	}
	if err := r.sendChunks(ctx, r.offsets); err != nil {
		return err
	}
	from := map[kafka.TopicIDPartition]kafka.Offset{} // a copy, because read works ahead
	for _, l := range r.logs {
		from[l.goal.TopicIDPartition] = l.has.EndOffset
	}
	var unsent error
	err := read(ctx, func(l *backup.Log) kafka.Offset { return from[idOf(l)] }, func(chunks []archive.Chunk) error {
		unsent = r.sendChunks(ctx, chunks)
		return unsent
	})
	if err := cmp.Or(ctx.Err(), unsent); err != nil {
		return err
	}
	if logs := r.logsWith(unfinished); err == nil && logs != nil {
		err = fmt.Errorf("the batches of %v end at offset %d, not at %d", logs[0].name, logs[0].has.EndOffset, logs[0].goal.EndOffset)
	}
	if err != nil {
		return final{fmt.Errorf("read the point: %w", err)}
	}
	return r.awaitFollowers(ctx)
}

// part has the next batches of a log, and the log's end after them.
type part struct {
	*log
	batches []byte
	end     kafka.Offset
}

func (r *Restore) sendChunks(ctx context.Context, chunks []archive.Chunk) error {
	var parts []part
	var bytes int64
	for _, c := range chunks {
		p, err := r.byID[idOf(c.Log)].missingPart(c.Batches)
		if err != nil {
			return err
		}
		if len(p.batches) > 0 {
			parts, bytes = append(parts, p), bytes+int64(len(p.batches))
		}
	}
	if err := r.send(parts); err != nil || bytes == 0 {
		return err
	}
	if r.Sent != nil {
		r.Sent(bytes)
	}
	defer r.noteProgress()
	return r.keepPace(ctx, bytes)
}

// missingPart leaves out the batches that the leader has.
func (l *log) missingPart(batches []byte) (part, error) {
	p := part{l, batches, l.has.EndOffset}
	for len(batches) > 0 {
		b, rest, err := record.Next(batches)
		if b == nil || err != nil {
			return p, final{fmt.Errorf("read the point: %v has a malformed batch after offset %d", l.name, p.end)}
		}
		if b.NextOffset() <= l.has.EndOffset {
			p.batches = rest
		}
		p.end, batches = max(p.end, b.NextOffset()), rest
	}
	return p, nil
}

// request has parts for one leader.
type request struct {
	parts []part
	size  int
}

// send takes at most one part for each log, so the order of its requests doesn't matter.
func (r *Restore) send(parts []part) error {
	var requests []*request
	open := map[string]*request{}
	for _, p := range parts {
		q := open[p.leader]
		if q == nil || q.size >= requestBytes || len(q.parts) == requestPartitions {
			q = new(request)
			open[p.leader], requests = q, append(requests, q)
		}
		q.parts, q.size = append(q.parts, p), q.size+standby.AppendOverhead+len(p.batches)
	}
	queue := backup.NewQueue(r.target.o.Runtime, len(r.buffers))
	for i, q := range requests {
		var err error
		queue.Add(func() { err = r.sendRequest(q, &r.buffers[i%len(r.buffers)]) }, func() error { return err })
	}
	return queue.Wait()
}

func (r *Restore) sendRequest(q *request, buffer *[]byte) error {
	*buffer = slices.Grow((*buffer)[:0], q.size)
	encoded := *buffer
	for _, p := range q.parts {
		a := standby.Append{Extent: p.goal, Batches: p.batches}
		a.EndOffset = p.has.EndOffset
		encoded = a.AppendTo(encoded)
	}
	query := standby.RestoreQuery{PointID: r.order.Point.PointID, Appends: encoded}
	if _, err := r.target.ask(q.parts[0].leader, standby.RestoreAppend, query, appendTimeout); err != nil {
		return err
	}
	for _, p := range q.parts {
		p.has.EndOffset = p.end
	}
	return nil
}
