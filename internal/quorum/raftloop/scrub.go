package raftloop

// A running node has the committed metadata in its memory, so it needs no other replica to repair
// its copy. It writes a snapshot above the damage, and deletes the log and the snapshots below
// that, as retention does.

import (
	"errors"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/vfs"
)

// scrubbing is the state of the scrubber.
type scrubbing struct {
	due  time.Time
	busy bool         // it waits for background work
	next kafka.Offset // where the pass goes on; -1 at the snapshot, which comes last

	// needed is the offset that a new snapshot must reach to replace what is damaged, or 0.
	needed kafka.Offset
	damage []segment.Damage
	asked  time.Time // for that snapshot
}

// These values are guesses.
const (
	scrubDelay    = 5 * time.Minute // after a start, which has read the log
	scrubPause    = time.Second     // between two files
	snapshotRetry = 10 * time.Second
)

// scrub checks the next file, or ends a repair, if that is due.
func (r *Replica) scrub(now time.Time) error {
	s := &r.scrubbing
	if r.opt.ScrubInterval == 0 || r.log.Storage() == nil {
		return nil
	}
	if s.due.IsZero() || s.due.Sub(now) > r.opt.ScrubInterval {
		s.due = now.Add(min(r.opt.ScrubInterval, scrubDelay))
	}
	if s.busy || r.cleaning || now.Before(s.due) {
		return nil
	}
	s.due = now.Add(min(r.opt.ScrubInterval, scrubPause))
	switch newest, ok := r.LatestSnapshot(); {
	case s.needed > 0 && (!ok || newest.Offset < s.needed || newest.Offset > r.delivered):
		return nil
	case s.needed > 0:
		return r.checkSnapshot(newest, func() error { return r.replaceDamaged(newest) })
	case s.next != kafka.NoOffset:
		return r.checkSegment()
	default:
		s.next, s.due = 0, now.Add(r.opt.ScrubInterval)
		if !ok {
			return nil
		}
		return r.checkSnapshot(newest, func() error { return nil })
	}
}

func (r *Replica) checkSegment() error {
	s, log := &r.scrubbing, r.log.Storage()
	from, now := s.next, r.now
	var found []segment.Damage
	var next kafka.Offset
	s.busy = true
	return r.opt.Background(func() (err error) {
		found, next, err = log.Health().InspectSegment(from, now)
		return err
	}, func(err error) error {
		s.busy = false
		if errors.Is(err, storage.ErrChanged) {
			return nil
		}
		s.next = next
		if err != nil {
			r.slog.Warn("scrub could not read the metadata log", "error", err)
		}
		if len(found) == 0 {
			return nil
		}
		r.slog.Error("found damaged metadata records; writing a snapshot to replace them", "file", found[0].File, "position", found[0].From, "reason", found[0].Reason)
		r.damaged++
		end, err := log.Seal(r.now) // only whole segments can be deleted
		s.needed, s.damage = end, found
		return err
	})
}

// checkSnapshot reads the newest snapshot, and calls intact if it is so and still the newest.
func (r *Replica) checkSnapshot(id kafka.OffsetAndEpoch, intact func() error) error {
	s := &r.scrubbing
	s.busy = true
	return r.opt.Background(func() error {
		_, err := verifySnapshot(uncached{r.opt.FS}, r.dir+"/"+SnapshotName(id), id, nil)
		return err
	}, func(err error) error {
		s.busy = false
		if newest, _ := r.LatestSnapshot(); newest != id {
			return nil
		}
		if err == nil {
			return intact()
		}
		if !showsDamage(err) {
			r.slog.Warn("scrub could not read the metadata snapshot", "snapshot", id, "error", err)
			if s.needed > 0 {
				s.due = r.now.Add(snapshotRetry)
			}
			return nil
		}
		r.slog.Error("found a damaged metadata snapshot; writing a new one", "snapshot", id, "error", err)
		r.damaged++
		s.needed, s.due = id.Offset+1, r.now
		return nil
	})
}

// showsDamage reports whether an error of verifySnapshot is about the file's content. Of the
// system's errors, only that of a bad sector is.
func showsDamage(err error) bool {
	return errors.Is(err, vfs.ErrUnreadable) || (errors.As(err, new(*SnapshotError)) && !vfs.DiskFailed(err))
}

// uncached is a file system whose reads show what is on the disk.
type uncached struct{ vfs.FS }

func (u uncached) Open(name string, _ vfs.Mode) (vfs.File, error) {
	return u.FS.Open(name, vfs.ReadUncached)
}

// repairNeedsSnapshot reports whether a snapshot at the delivered offset would replace damage.
func (r *Replica) repairNeedsSnapshot() bool {
	s := &r.scrubbing
	if s.needed == 0 || r.delivered < s.needed || r.now.Sub(s.asked).Abs() < snapshotRetry {
		return false
	}
	if newest, ok := r.LatestSnapshot(); ok && newest.Offset >= s.needed {
		return false
	}
	s.asked = r.now
	return true
}

// replaceDamaged deletes everything below a snapshot that was just verified.
func (r *Replica) replaceDamaged(verified kafka.OffsetAndEpoch) error {
	s := &r.scrubbing
	aside, err := r.log.Storage().Health().KeepDamaged(s.damage)
	if err != nil {
		r.slog.Warn("could not keep the damaged metadata records; retrying", "error", err)
		s.due = r.now.Add(snapshotRetry)
		return nil
	}
	if err := r.deleteBelow(r.now, verified); err != nil {
		return err
	}
	r.slog.Warn("replaced damaged metadata with a snapshot; check the disk", "snapshot", verified, "damagedBytesIn", aside)
	*s = scrubbing{due: s.due}
	return nil
}
