package raftloop

import (
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/quorum/raft"
)

// clean deletes old snapshots and the log below them. It first reads the newest snapshot, which is
// then the only copy of those records.
func (r *Replica) clean() error {
	if r.cleaning || !r.oldestExpired(r.now) {
		return nil
	}
	r.cleaning = true
	newest, _ := r.LatestSnapshot()
	return r.opt.Background(func() error {
		_, err := verifySnapshot(r.opt.FS, r.dir+"/"+SnapshotName(newest), newest, nil)
		return err
	}, func(err error) error {
		r.cleaning = false
		if err == nil {
			return r.deleteExpired(r.now, newest)
		}
		if id, _ := r.LatestSnapshot(); id == newest {
			r.slog.Error("keeping old metadata, because the newest snapshot can't be read", "snapshot", newest, "error", err)
		}
		return nil
	})
}

// oldestExpired reports whether the oldest snapshot is due for deletion: the total size is above
// metadata.max.retention.bytes, or it is older than metadata.max.retention.ms. The last one stays.
func (r *Replica) oldestExpired(now time.Time) bool {
	if len(r.snapshots) < 2 || r.snapshots[1].id.Offset > r.delivered {
		return false
	}
	total := r.log.Size()
	for _, s := range r.snapshots {
		total += s.size
	}
	first := r.snapshots[0]
	tooLarge := r.opt.MetadataMaxRetentionBytes >= 0 && total > r.opt.MetadataMaxRetentionBytes
	tooOld := r.opt.MetadataMaxRetention >= 0 && !first.last.IsZero() && now.Sub(first.last) > r.opt.MetadataMaxRetention
	return tooLarge || tooOld
}

// deleteExpired removes the expired snapshots before a verified one, each with the log below the
// next snapshot.
func (r *Replica) deleteExpired(now time.Time, verified kafka.OffsetAndEpoch) error {
	for r.oldestExpired(now) && r.snapshots[1].id.Offset <= verified.Offset {
		if err := r.deleteBelow(now, r.snapshots[1].id); err != nil {
			return err
		}
	}
	return nil
}

// deleteBelow removes the log and the snapshots below a snapshot.
func (r *Replica) deleteBelow(now time.Time, id kafka.OffsetAndEpoch) error {
	first := r.snapshots[0].id
	if err := r.log.DeletePrefix(now, id.Offset); err != nil {
		return err
	}
	if err := r.dropSnapshotsBelow(id.Offset); err != nil {
		return err
	}
	r.slog.Info("deleted metadata log below snapshot", "snapshot", id, "deleted", first)
	ev := raft.LogStart{Offset: id.Offset}
	for _, s := range r.snapshots {
		ev.Snapshots = append(ev.Snapshots, s.id)
	}
	r.stepCore(now, ev)
	return nil
}
