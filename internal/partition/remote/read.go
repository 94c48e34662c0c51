package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/storage"
	"github.com/highwater/highwater/internal/partition/tiered"
	"github.com/highwater/highwater/internal/record"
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

// batches is the answer to a readQuestion. It has no bytes if the segment has no further record.
type batches struct {
	bytes   []byte
	next    kafka.Offset // after the last whole batch
	aborted []logfile.AbortedEntry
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
	b, release, err := m.batchesFor(k, q, readQuestion{log, k.revision, committed, q.Offset, cmp.Or(q.Download, defaultDownload)}, end)
	if b == nil {
		return storage.Slice{FirstEntryIncomplete: err == nil}, err
	}
	if len(b.bytes) > 0 {
		return b.slice(q, release), nil
	}
	release()
	if q.Offset = b.next; q.Offset >= k.uploaded() {
		s, err := log.Read(q.Offset, q.MaxBytes, q.MinOneBatch, end)
		if err != storage.ErrRemote {
			return s, err
		}
	}
	return m.Read(log, q, committed, end)
}

// batchesFor returns the answer to a question, or begins its download. It does neither if memory
// is short and the response has other records.
func (m *Manager) batchesFor(k *outlook, r replica.ReadRequest, q readQuestion, end kafka.Offset) (_ *batches, release func(), _ error) {
	ds := &m.downloads
	ds.mu.Lock()
	defer ds.mu.Unlock()
	i := slices.IndexFunc(ds.all, func(d *download) bool { return d.question == q || r.Download == 0 && d.contains(q) })
	switch {
	case !r.MinOneBatch && ds.held > downloadBudget/2:
		return nil, nil, nil
	case i >= 0 && ds.all[i].done.IsZero():
		return nil, nil, &ds.all[i].wait
	case i >= 0:
		d := ds.all[i]
		if d.err == nil {
			return d.answer.(*batches), ds.holdLocked(d), nil
		}
		ds.dropLocked(func(o *download) bool { return o == d })
		return nil, nil, d.err
	}
	size := max(q.bytes, record.HeaderSize)
	if p, ok := k.Find(q.offset); ok {
		size = max(min(size, int(p.Size)), 1)
	}
	if ds.fullLocked() || m.fetchQuota.take(&m.o, int64(size)) > 0 {
		return nil, nil, ds.turn
	}
	m.meters.count(k.id, FetchRequests, 1)
	return nil, nil, ds.beginLocked(&download{question: q, size: size, run: func(ctx context.Context, d *download) error {
		b, err := m.read(ctx, k, q, end, (*d.buffer)[:d.size])
		if d.answer = b; err == nil {
			m.meters.count(k.id, FetchBytes, int64(len(b.bytes)))
		}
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
func (b *batches) slice(q replica.ReadRequest, release func()) storage.Slice {
	rest := b.bytes
	for record.Batch(rest).LastOffset() < q.Offset {
		rest = rest[record.Batch(rest).Size():]
	}
	first := record.Batch(rest).Size()
	if first > q.MaxBytes && !q.MinOneBatch {
		release()
		return storage.Slice{FirstEntryIncomplete: true}
	}
	d := &storage.Downloaded{Bytes: rest[:min(len(rest), max(q.MaxBytes, first))], Release: release}
	for _, e := range b.aborted {
		if e.LastOffset >= q.Offset {
			d.Aborted = append(d.Aborted, storage.AbortedTxn{ProducerID: e.ProducerID, FirstOffset: e.FirstOffset})
		}
	}
	return d.Slice()
}

// readFailed reports an error, unless the segment was merely deleted during the read.
func (m *Manager) readFailed(ctx context.Context, k *outlook, offset kafka.Offset, err error) error {
	if err == nil || errors.As(err, new(needsBuffer)) {
		return err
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

// read downloads the batches below end into buf, and checks them.
func (m *Manager) read(ctx context.Context, k *outlook, q readQuestion, end kafka.Offset, buf []byte) (_ *batches, err error) {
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
	b, transactional, err := m.source.read(ctx, p, q.offset, min(end, p.End), buf)
	if err == nil && q.committed && transactional {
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
