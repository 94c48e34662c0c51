package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/tiered"
)

// maxRetryRounds limits the pause after failed uploads. Each adds three records to the catalogue.
const maxRetryRounds = 8

// beginUpload queues the next upload of a partition. Each segment goes to the end of the queue, so
// that a partition with a backlog doesn't hold up the others.
func (m *Manager) beginUpload(t *task) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if t.copying || m.o.Now().Before(t.retry) {
		return
	}
	t.copying = true
	m.copiers.add(func(ctx context.Context) {
		done, err := m.uploadNext(ctx, t)
		m.locked(func() {
			t.copying = false
			if done {
				t.failures, t.waiting = 0, time.Time{}
			} else if err != nil && !superseded(err) {
				t.retry = m.o.Now().Add(m.rounds(min(t.failures, maxRetryRounds)))
				t.failures++
				m.meters.count(t.id, CopyErrors, 1)
			}
		})
		m.warn("could not upload segment; it stays on this disk", t.id, err)
		if done {
			m.beginUpload(t)
		}
	})
}

// upload is one attempt to upload a segment.
type upload struct {
	*outlook
	*storage.Closed
	task  *task
	again bool // the store has lost an earlier upload of its records
}

// check returns an error once the upload should end.
func (u *upload) check() error {
	_, leads := u.task.leading()
	mayUpload := (leads || u.again) && u.log.Config().Tier.Copies()
	if !mayUpload || u.task.replica.Log() != u.log {
		return storage.ErrChanged
	}
	return u.unchanged()
}

// ReadAt lets the store read the segment.
func (u *upload) ReadAt(p []byte, off int64) (int, error) {
	if err := u.check(); err != nil {
		return 0, err
	}
	return u.Closed.ReadAt(p, off)
}

// uploadNext uploads the first segment that isn't in remote storage, if it is due.
func (m *Manager) uploadNext(ctx context.Context, t *task) (done bool, _ error) {
	k, err := m.look(t.replica.Log())
	if err != nil {
		return false, err
	}
	u, tier, from := &upload{outlook: k, task: t}, k.log.Tier(), k.uploaded()
	tier.SetUploaded(from)
	backlog := tier.Backlog(from, m.o.Now())
	m.noteBacklog(t, backlog)
	ready := backlog.Due && backlog.Stable
	_, leads := t.leading()
	backlogFirst := leads && ready && m.replacementPauses(t)
	if lost := k.onlyLocal(); len(lost) > 0 && k.log.Config().Tier.Copies() && !backlogFirst {
		defer func() { m.noteReplacement(t, done) }()
		u.again, from = true, lost[0].From
		ready, err = m.prepareAgain(ctx, u, lost[0])
	}
	if !ready || u.check() != nil {
		return false, err
	}
	if _, ok := k.epochs.At(from); !ok {
		return false, fmt.Errorf("the record at offset %d has no leader epoch; uploads begin when retention has deleted it", from)
	}
	if u.Closed, err = tier.Check(from, func(int) error { return cmp.Or(ctx.Err(), u.check()) }); err != nil {
		return false, err
	}
	if u.Base > from || u.Next > k.epochs.End {
		return false, storage.ErrChanged
	}
	for {
		pause := m.copyQuota.take(&m.o, u.Size)
		if pause == 0 {
			break
		}
		if err := cmp.Or(m.o.Sleep(ctx, min(pause, time.Second)), u.check()); err != nil {
			return false, err
		}
	}
	err = m.copy(ctx, u)
	return err == nil, err
}

// prepareAgain reports whether the local segment with the first record of lost can be uploaded.
func (m *Manager) prepareAgain(ctx context.Context, u *upload, lost tiered.Span) (ready bool, _ error) {
	if _, leads := u.task.leading(); !leads {
		if err := m.sharesStore(ctx, u.outlook, lost.Segment); err != nil {
			return false, err
		}
	}
	end, err := u.log.Tier().CloseSegment(lost.From, m.o.Now())
	// A follower that lags may not know it, but records that were uploaded once are stable.
	stable := max(u.log.LastStableOffset(u.HighWatermark), u.Covered(lost.From))
	return err == nil && end <= stable, err
}

// copy writes the objects between the two records of the catalogue. Each attempt has its own id,
// because the requests of an earlier one may still arrive.
func (m *Manager) copy(ctx context.Context, u *upload) (err error) {
	seg := tiered.Segment{
		Partition: u.id, ID: m.o.NewID(), Start: u.Base, Last: u.Next - 1, Epochs: u.epochs.Between(u.Base, u.Next),
		Size: int32(u.Size), MaxTimestamp: u.MaxTimestamp, TxnIndexEmpty: len(u.Aborted) == 0,
	}
	content := u.content()
	if err := checkReadable(ctx, &seg, content); err != nil {
		if u.log.LogStartOffset() >= u.Next {
			return storage.ErrChanged
		}
		return cmp.Or(u.check(), fmt.Errorf("a download would refuse it: %w", err))
	}
	s := m.shardOf(u.id)
	s.locked(func() {
		s.led[u.id.Key()] = true
		s.noteLocked(m.o.Replicas().Image(), u.id)
	})
	if _, err := s.write(ctx, seg, tiered.CopyStarted); err != nil {
		return err
	}
	m.meters.count(u.id, CopyRequests, 1)
	seg.Custom, err = m.o.Store.Copy(ctx, &seg, content)
	if limit := m.o.Config().RemoteLogMetadataCustomMetadataMaxBytes(); len(seg.Custom) > limit {
		seg.Custom, err = nil, fmt.Errorf("its custom metadata has %d bytes; raise remote.log.metadata.custom.metadata.max.bytes from %d", len(seg.Custom), limit)
	}
	// The first check may be minutes old. Once the upload has finished, all replicas drop their
	// good copies.
	if err == nil {
		err = u.log.Tier().CheckBatches(u.Closed, func(int) error { return ctx.Err() })
	}
	if err == nil && u.again { // a store that loses every upload must not fill the catalogue
		err = m.o.Store.Verify(ctx, &seg)
	}
	if err != nil && u.log.LogStartOffset() >= u.Next {
		err = storage.ErrChanged
	}
	if err = cmp.Or(u.unchanged(), err); err != nil {
		// A later round deletes the objects, when late requests have probably arrived.
		_, _ = s.write(ctx, seg, tiered.DeleteStarted) // otherwise it waits for the next upload
		return err
	}
	listed, err := s.write(ctx, seg, tiered.CopyFinished)
	if err != nil {
		return err
	}
	if listed == nil || listed.State >= tiered.DeleteStarted { // it was deleted during the upload
		return cmp.Or(m.o.Store.Delete(ctx, &seg), storage.ErrChanged)
	}
	m.meters.count(u.id, CopyBytes, u.Size)
	if u.again {
		m.o.Warn("uploaded segment again, because the store has lost its records", "partition", u.id.String(), "baseOffset", seg.Start, "lastOffset", seg.Last)
	}
	m.o.Info("uploaded segment", "partition", u.id.String(), "baseOffset", seg.Start, "lastOffset", seg.Last, "size", seg.Size, "id", seg.ID.String())
	return nil
}

func (u *upload) content() tiered.Upload {
	c := tiered.Upload{Log: u, Parts: [tiered.Parts][]byte{
		tiered.OffsetIndex:      u.OffsetIndex,
		tiered.TimeIndex:        u.TimeIndex,
		tiered.ProducerSnapshot: logfile.EncodeSnapshot(u.Producers),
		tiered.EpochHistory:     logfile.EncodeEpochs(toFile(u.epochs.Between(0, u.Next))),
	}}
	if len(u.Aborted) > 0 {
		c.Parts[tiered.TransactionIndex] = logfile.EncodeAborted(u.Aborted)
	}
	return c
}

// checkReadable passes an upload to the code that will read it. The scan of a local segment has
// other evidence, and may accept more.
func checkReadable(ctx context.Context, seg *tiered.Segment, u tiered.Upload) error {
	entry, err := tiered.Encode(seg)
	if err != nil {
		return err
	}
	_, badEntry := tiered.Decode(entry)
	if err := cmp.Or(badEntry, checkParts(seg, u.Parts)); err != nil {
		return err
	}
	var buf []byte
	for c := (cursor{segment: seg}); ctx.Err() == nil; {
		b, err := c.next()
		if size, more := errors.AsType[needsBuffer](err); more {
			n := min(max(int(size), scanBytes), int(seg.Size)-int(c.position))
			buf = slices.Grow(buf[:0], n)[:n]
			if got, err := u.Log.ReadAt(buf, c.position); got < n {
				return err
			}
			c.rest = buf
		} else if b == nil {
			return err
		}
	}
	return ctx.Err()
}
