package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/tiered"
	"github.com/highwater/highwater/internal/tiered/readcache"
)

// defaultDownload is the size of a download for a reader that takes what is at hand.
const defaultDownload = 1 << 20

// readQuestion asks for the batches from an offset on.
type readQuestion struct {
	log       *storage.Log
	revision  uint64
	committed bool
	offset    kafka.Offset
	bytes     int
}

// batches is the answer to a readQuestion. Its size is 0 if the segment has no further record.
type batches struct {
	size, firstSize int          // the last batch may be cut off
	firstEnd, next  kafka.Offset // after the first and after the last whole batch
	// position and nextPosition enclose the whole batches in the segment file.
	position, nextPosition int64
	transactional          bool // any of them is
	aborted                []logfile.AbortedEntry
}

// Read implements replica.Remote.
func (m *Manager) Read(log *storage.Log, q replica.ReadRequest, committed bool, end kafka.Offset) (storage.Slice, error) {
	switch {
	case q.Offset >= end:
		return storage.Slice{}, nil
	case q.Download == replica.NoDownload, q.MaxBytes <= 0 && !q.MinOneBatch:
		return storage.Slice{FirstEntryIncomplete: true}, nil
	}
	k, err := m.look(log)
	if err != nil {
		return storage.Slice{}, err
	}
	b, payload, err := m.batchesFor(k, q, readQuestion{log, k.revision, committed, q.Offset, cmp.Or(q.Download, defaultDownload)}, end)
	if err != nil {
		return storage.Slice{}, err
	}
	if b.size > 0 {
		return b.slice(q, payload)
	}
	q.Offset = b.next
	if q.Offset >= k.uploaded() {
		s, err := log.Read(q.Offset, q.MaxBytes, q.MinOneBatch, end)
		if err != storage.ErrRemote {
			return s, err
		}
	}
	return m.Read(log, q, committed, end)
}

// batchesFor returns the answer to a question and holds its payload, or begins its download.
func (m *Manager) batchesFor(k *outlook, r replica.ReadRequest, q readQuestion, end kafka.Offset) (*batches, *readcache.Payload, error) {
	rs := m.consumers
	if r.Repairing {
		rs = m.repairs
	}
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for {
		i := slices.IndexFunc(rs.all, func(d *download) bool { return d.question == q || (r.Download == 0 && d.contains(q)) })
		if i < 0 {
			return nil, nil, m.beginReadLocked(rs, k, q, end)
		}
		d := rs.all[i]
		if d.done.IsZero() {
			return nil, nil, &d.wait
		}
		if d.err == nil && (d.payload == nil || d.payload.Hold()) {
			return d.answer.(*batches), d.payload, nil
		}
		rs.dropLocked(func(o *download) bool { return o == d })
		if d.err != nil {
			return nil, nil, d.err
		}
	}
}

// beginReadLocked queues a read if it can, and returns what to wait for.
func (m *Manager) beginReadLocked(rs *readers, k *outlook, q readQuestion, end kafka.Offset) *replica.Wait {
	size, from := max(q.bytes, record.HeaderSize), fromStore
	if p, ok := k.Find(q.offset); ok {
		size = max(min(size, int(p.Size)), 1)
		position, known := m.source.ends.get(place{p.ID, q.offset})
		if known && rs.chunks.Has(p.Segment, position, position+int64(size)) {
			from = fromCache
		}
	}
	if rs.fullLocked() || m.fetchQuota.take(&m.o, int64(size)) > 0 {
		return rs.turn
	}
	m.meters.count(k.id, FetchRequests, 1)
	asked := m.o.Now()
	return rs.beginLocked(&download{question: q, origin: from, run: func(ctx context.Context, d *download) error {
		r := &cachedReader{of: rs}
		b, err := m.read(ctx, r, k, q, end, asked)
		if err == nil && b.size > 0 {
			m.meters.count(k.id, FetchBytes, int64(b.size))
		} else {
			r.discard()
		}
		d.answer, d.payload = b, r.payload
		return m.readFailed(ctx, k, q.offset, err)
	}})
}

// contains reports whether an answer has the batch that another question begins with.
func (d *download) contains(q readQuestion) bool {
	own, ok := d.question.(readQuestion)
	return ok && !d.done.IsZero() && d.err == nil && own.log == q.log && own.revision == q.revision && own.committed == q.committed &&
		own.offset <= q.offset && q.offset < d.answer.(*batches).next
}

// slice cuts the batches to what a reader has asked for.
func (b *batches) slice(q replica.ReadRequest, payload *readcache.Payload) (storage.Slice, error) {
	from, first := 0, b.firstSize
	if q.Offset >= b.firstEnd {
		err := payload.View(0, b.size, func(all []byte) {
			for record.Batch(all[from:]).LastOffset() < q.Offset {
				from += first
				first = record.Batch(all[from:]).Size()
			}
		})
		if err != nil {
			payload.Release()
			return storage.Slice{}, kerr.ReplicaNotAvailable.With("%v", err)
		}
	}
	if first > q.MaxBytes && !q.MinOneBatch {
		payload.Release()
		return storage.Slice{FirstEntryIncomplete: true}, nil
	}
	d := &storage.Downloaded{Bytes: payload}
	for _, e := range b.aborted {
		if e.LastOffset >= q.Offset {
			d.Aborted = append(d.Aborted, storage.AbortedTxn{ProducerID: e.ProducerID, FirstOffset: e.FirstOffset})
		}
	}
	return d.Slice(from, min(b.size-from, max(q.MaxBytes, first))), nil
}

// readFailed reports an error, unless the segment was merely deleted during the read.
func (m *Manager) readFailed(ctx context.Context, k *outlook, offset kafka.Offset, err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, tiered.ErrMissing) {
		if now, _ := m.lookAgain(ctx, k); now != nil && now.Listing != k.Listing {
			return storage.ErrChanged
		}
	}
	if offset < k.log.LogStartOffset() || k.unchanged() != nil {
		return storage.ErrChanged
	}
	m.meters.count(k.id, FetchErrors, 1)
	m.warn("could not read from remote storage", k.id, err)
	return err
}

// read downloads the batches below end with r, and checks them.
func (m *Manager) read(ctx context.Context, r *cachedReader, k *outlook, q readQuestion, end kafka.Offset, asked time.Time) (_ *batches, err error) {
	// Only a catalogue that is up to date may say that records are gone.
	if k.Covered(q.offset) < max(k.LocalStart, q.offset+1) {
		if k, err = m.lookAgain(ctx, k); err != nil {
			return nil, err
		}
	}
	p, ok := k.Find(q.offset)
	if !ok {
		return nil, k.lacks(q.offset)
	}
	size := max(q.bytes, record.HeaderSize)
	b, err := m.source.read(ctx, r, p, q.offset, min(end, p.End), size)
	if err != nil && r.forgetDamage() {
		b, err = m.source.read(ctx, r, p, q.offset, min(end, p.End), size)
	}
	m.noteDamage(p.Segment, q.offset, err)
	if err != nil || b.size == 0 {
		return b, err
	}
	r.payload.Publish() // others may need its memory while the store is asked for indexes
	r.of.readAhead(k, p, q.offset, b, asked)
	if q.committed && b.transactional {
		b.aborted, err = m.aborted(ctx, k, q.offset, b.next)
	}
	return b, err
}

// lacks returns the error for an offset that no remote segment has.
func (k *outlook) lacks(offset kafka.Offset) error {
	if offset >= k.LocalStart { // it is damaged on this disk
		return kerr.KafkaStorageError
	}
	// The objects may exist. A consumer that reset its offset would skip all later records too.
	code := kerr.KafkaStorageError
	if offset < k.DeletedEnd() {
		code = kerr.OffsetOutOfRange
	}
	return code.With("%s lists no segment with the offsets %d to %d", kafka.RemoteLogMetadata, offset, k.HoleEnd(offset, k.Marks)-1)
}

// aborted returns the aborted transactions with records in [from, to). Each is in the index of the
// segment with its marker, which may be much later, and local.
func (m *Manager) aborted(ctx context.Context, k *outlook, from, to kafka.Offset) (found []logfile.AbortedEntry, err error) {
	add := func(e logfile.AbortedEntry) (more bool) {
		if e.FirstOffset < to {
			found = append(found, e)
		}
		return e.LastStableOffset < to
	}
	for _, p := range k.After(from) {
		if p.From > from {
			break
		}
		entries, err := m.source.aborted(ctx, p.Segment)
		if err != nil {
			m.noteDamage(p.Segment, p.Last, err)
			return nil, err
		}
		for _, e := range entries {
			if from <= e.LastOffset && e.LastOffset < p.End && !add(e) {
				return found, nil
			}
		}
		from = p.End
	}
	if from < k.LocalStart {
		return nil, fmt.Errorf("the outcome of a transaction is unknown: %v", k.lacks(from))
	}
	if err = k.log.Tier().EachAborted(from, add); err == storage.ErrRemote {
		err = storage.ErrChanged
	}
	return found, err
}
