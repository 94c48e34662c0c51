package saved

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
)

// Partition compares the files of one partition, from any replicas, with its log. It compares
// records and not batches: compaction thins batches, and a promotion changes their leader epochs.
type Partition struct {
	log       *Log
	histories []*logFragment
	retried   map[batchID]bool // the log has them, perhaps at other offsets
	// lastCommit has the log's last commit marker of each producer in the files of a cut.
	lastCommit map[kafka.ProducerID]kafka.Offset
}

// NewPartition reads the files once, to learn how their transactions have ended.
func NewPartition(files []*File, log *Log) (_ *Partition, err error) {
	p := &Partition{log: log, retried: map[batchID]bool{}, lastCommit: map[kafka.ProducerID]kafka.Offset{}}
	if p.histories, err = historiesOf(files); err != nil {
		return nil, err
	}
	for _, h := range p.histories {
		if err := cmp.Or(p.findRetries(h), p.findCommits(h)); err != nil {
			return nil, err
		}
	}
	return p, nil
}

// retryBytes limits the search for retries, which reach a new leader early. It is a guess.
const retryBytes = 32 << 20

// findRetries finds the last batches of a fragment that their producers have sent again.
func (p *Partition) findRetries(h *logFragment) error {
	if len(h.producers) == 0 {
		return nil
	}
	left := retryBytes
	return p.log.EachCommitted(h.first, func(b record.Batch) bool {
		if sender := h.producers[b.ProducerID()]; sender != nil && slices.Contains(sender.newest, idOf(b)) {
			p.retried[idOf(b)] = true
		}
		left -= len(b)
		return left > 0
	})
}

// findCommits finds the commits that a cut has left. The promotion may have appended some markers
// after the end of its file.
func (p *Partition) findCommits(h *logFragment) error {
	if !h.isOfCut() || !p.log.Compacted {
		return nil
	}
	return p.log.EachCommitted(h.first, func(b record.Batch) bool {
		if b.Control() && outcomeOfMarker(b) == committed {
			p.lastCommit[b.ProducerID()] = max(p.lastCommit[b.ProducerID()], b.BaseOffset())
		}
		return b.Control() || b.BaseOffset() < h.end
	})
}

// abortedByCut reports whether a cut has aborted a stream's record. It aborts all of a producer's
// transactions from some offset on.
func (p *Partition) abortedByCut(s *stream) bool {
	return s.ofCut && s.batch.Transactional() && s.record.Offset >= p.lastCommit[s.batch.ProducerID()]
}

// Each calls f once for each distinct record, in the order of the offsets. The record is only valid
// during the call.
func (p *Partition) Each(f func(*record.Record, Verdict) error) error {
	var streams []*stream
	for _, h := range p.histories {
		beginnings, err := h.beginnings(p.log)
		if err != nil {
			return err
		}
		streams = append(streams, &stream{source: beginnings}, &stream{source: h.batches(), ofCut: h.isOfCut()})
	}
	log := newLogStream(p.log)
	for used := slices.Clone(streams); ; {
		for _, s := range used {
			if err := s.advance(); err != nil {
				return err
			}
		}
		streams = slices.DeleteFunc(streams, func(s *stream) bool { return s.record == nil })
		if len(streams) == 0 {
			return nil
		}
		first := slices.MinFunc(streams, func(a, b *stream) int { return cmp.Compare(a.record.Offset, b.record.Offset) })
		inFiles := undecided
		used = used[:0]
		for _, s := range streams {
			if s == first || s.equals(first) {
				used, inFiles = append(used, s), max(inFiles, s.outcome)
			}
		}
		if first.batch.Control() {
			continue
		}
		if err := log.skipTo(first.record.Offset); err != nil {
			return err
		}
		if err := f(first.record, judge(inFiles, p.presenceOf(first, &log.stream, slices.ContainsFunc(used, p.abortedByCut)))); err != nil {
			return err
		}
	}
}

// presenceOf compares a saved record with the log's first one at or after its offset. The cleaner
// removes aborted records, so their gap is no sign of a newer value.
func (p *Partition) presenceOf(saved, log *stream, abortedByCut bool) presence {
	offset := saved.record.Offset
	occupied := log.record != nil && log.record.Offset == offset
	same := occupied && saved.equals(log)
	switch {
	case offset < p.log.Start:
		return cleaned
	case same && log.outcome == committed, p.retried[idOf(saved.batch)]:
		return visible
	case same && log.outcome == undecided:
		return pending
	case !occupied && p.log.Compacted && offset < p.log.End && !abortedByCut:
		return cleaned
	}
	return absent
}

// source returns batches with ascending offsets, and then nil.
type source func() (record.Batch, outcome, error)

// stream goes through the records of a source.
type stream struct {
	source  source
	ofCut   bool // a promotion's cut has saved its records
	batch   record.Batch
	outcome outcome
	reader  *record.Reader
	record  *record.Record // nil before the first advance, and at the end
}

func (s *stream) advance() (err error) {
	s.record = nil
	for s.reader == nil || !s.reader.Next() {
		if s.reader != nil {
			err = s.reader.Err()
			s.reader.Close()
			s.reader = nil
		}
		if err != nil {
			return fmt.Errorf("decode the batch at offset %d: %w", s.batch.BaseOffset(), err)
		}
		s.batch, s.outcome, err = s.source()
		if s.batch == nil {
			return err
		}
		s.reader = record.NewReader(s.batch)
	}
	s.record = s.reader.Record()
	return nil
}

func (s *stream) equals(o *stream) bool {
	a, b := s.record, o.record
	sameOrigin := a.Offset == b.Offset && a.Timestamp == b.Timestamp && s.batch.ProducerID() == o.batch.ProducerID() && a.Sequence == b.Sequence
	return sameOrigin && sameBytes(a.Key, b.Key) && sameBytes(a.Value, b.Value) && slices.EqualFunc(headersOf(a), headersOf(b), sameBytes)
}

func sameBytes(a, b []byte) bool { return bytes.Equal(a, b) && (a == nil) == (b == nil) }

func headersOf(r *record.Record) (all [][]byte) {
	for key, value := range r.Headers.All() {
		all = append(all, key, value)
	}
	return all
}

// logStream is a stream that fetches only the parts of a log that it is asked about.
type logStream struct {
	stream
	next kafka.Offset
}

func newLogStream(log *Log) *logStream {
	s, c := new(logStream), cursor{log: log}
	s.source = func() (record.Batch, outcome, error) {
		b, err := c.seek(s.next)
		if b.Batch != nil {
			s.next = b.NextOffset()
		}
		return b.Batch, b.outcome, err
	}
	return s
}

func (s *logStream) skipTo(offset kafka.Offset) error {
	s.next = max(s.next, offset)
	for s.record == nil || s.record.Offset < offset {
		err := s.advance()
		if s.record == nil {
			return err
		}
	}
	return nil
}
