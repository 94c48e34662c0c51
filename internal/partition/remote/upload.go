package remote

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/partition/storage"
	"github.com/highwater/highwater/internal/partition/tiered"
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
			if t.copying = false; done {
				t.failures, t.waiting = 0, time.Time{}
			} else if err != nil && !superseded(err) {
				t.retry = m.o.Now().Add(time.Duration(min(t.failures, maxRetryRounds)) * m.o.Config().RemoteLogManagerTaskInterval())
				t.failures++
				m.meters.count(t.id, CopyErrors, 1)
			}
		})
		if m.warn("could not upload segment; it stays on this disk", t.id, err); done {
			m.beginUpload(t)
		}
	})
}

// upload is one attempt to upload a segment.
type upload struct {
	*outlook
	*storage.Closed
	task *task
}

// check returns an error once the upload should end.
func (u *upload) check() error {
	if _, leads := u.task.leading(); !leads || !u.log.Config().Tier.Copies() || u.task.replica.Log() != u.log {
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
	if m.noteBacklog(t, backlog); !backlog.Due || !backlog.Stable || u.check() != nil {
		return false, nil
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

// copy writes the objects between the two records of the catalogue. Each attempt has its own id,
// because the requests of an earlier one may still arrive.
func (m *Manager) copy(ctx context.Context, u *upload) (err error) {
	seg := tiered.Segment{
		Partition: u.id, ID: m.o.NewID(), Start: u.Base, Last: u.Next - 1, Epochs: u.epochs.Between(u.Base, u.Next),
		Size: int32(u.Size), MaxTimestamp: u.MaxTimestamp, TxnIndexEmpty: len(u.Aborted) == 0,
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
	seg.Custom, err = m.o.Store.Copy(ctx, &seg, u.content())
	if limit := m.o.Config().RemoteLogMetadataCustomMetadataMaxBytes(); len(seg.Custom) > limit {
		seg.Custom, err = nil, fmt.Errorf("its custom metadata has %d bytes; raise remote.log.metadata.custom.metadata.max.bytes from %d", len(seg.Custom), limit)
	}
	// The first check may be minutes old. Once the upload has finished, all replicas drop their
	// good copies.
	if err == nil {
		err = u.log.Tier().CheckBatches(u.Closed, func(int) error { return ctx.Err() })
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
