package replica

import (
	"errors"
	"fmt"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/logmove"
	"github.com/highwater/highwater/internal/log/storage"
)

// move is the state of a replica's move to another log directory. It is guarded by Replica.mu. The
// steps are the same as in Kafka (KIP-113, KIP-858):
//
//  1. Copy until the future log has caught up.
//  2. Report the new directory to the controller, and wait until it has committed the change.
//  3. Copy the records that have arrived since.
//  4. Replace the current log with the future log.
//
// If this broker crashes in between, the next start finds the future log and resumes the move.
type move struct {
	log  *storage.Log
	copy *logmove.Copy // fills log
	dir  *Dir
	// asked is true once the new directory has been reported to the controller, and accepted once
	// the controller has committed it. If the move is cancelled after that, the current directory
	// must be reported again.
	asked, accepted bool
}

// MoveState describes the next step of a replica's move.
type MoveState int8

const (
	MoveDone  MoveState = iota // nothing: the move is complete, cancelled or failed
	MoveMore                   // call Move again: there is more to copy
	MoveAsked                  // wait for the controller, then for Options.Moving
)

// finishBytes is the number of bytes that may be copied while appends are blocked for the exchange
// of the logs. The value is a guess; copying that much takes a few milliseconds.
const finishBytes = 1 << 20

// movesTo returns the target directory of the replica's move or nil.
func (r *Replica) movesTo() *Dir { return r.moveTarget.Load() }

// IntendedDir returns the name of the directory that a replica is moving to, or else of the one
// that it is in. It returns "" without such a replica.
func (s *Set) IntendedDir(p kafka.TopicPartition) string {
	r, err := s.Lookup(p.Topic, p.Partition)
	if err != nil {
		return ""
	}
	if to := r.movesTo(); to != nil {
		return to.Name
	}
	for _, d := range s.Dirs() {
		if d.Dir == r.Log().Dir() {
			return d.Name
		}
	}
	return ""
}

// beginMove starts or resumes a move with an existing future log. The caller must hold
// Set.changing.
func (r *Replica) beginMove(future *storage.Log, to *Dir) {
	r.mu.Lock()
	r.move = &move{log: future, copy: logmove.NewCopy(future), dir: to}
	r.moveTarget.Store(to)
	r.Log().SetMoving(true)
	r.mu.Unlock()
	r.set.opts.Moving(r)
}

// forgetMove removes the move from the replica. If the new directory was already reported to the
// controller, forgetMove reports the current one again.
func (s *Set) forgetMove(r *Replica) *move {
	r.mu.Lock()
	m := r.move
	r.move = nil
	r.moveTarget.Store(nil)
	r.starts.successor.Store(nil)
	r.Log().SetMoving(len(r.cancelled) > 0)
	r.settleDeletionsLocked()
	r.mu.Unlock()
	if m == nil {
		return nil
	}
	if d := s.dirs.Of(r.Log()); m.asked && !d.ID.IsZero() && d.Online() {
		s.report().stored(r.key(), d)
	}
	return m
}

// endMove cancels a move and deletes the copy. If the copy's directory has failed, the copy is only
// removed from memory.
func (s *Set) endMove(r *Replica, failed bool) {
	m := s.forgetMove(r)
	switch {
	case m == nil:
	case failed:
		m.dir.Drop(m.log)
	default:
		s.dirs.Delete(m.dir, m.log)
	}
}

// deleteWaitingCopies deletes the copies of a deleted replica whose move had not resumed yet.
// A copy without a topic id counts as the replica's, as in resumeMove.
func (s *Set) deleteWaitingCopies(r *Replica) {
	for _, d := range s.Dirs() {
		l := d.Future(r.partition)
		isOwn := l != nil && (l.TopicID() == r.topicID || l.TopicID().IsZero())
		if isOwn && d.Online() && !hangs(d) {
			s.dirs.Delete(d, l)
		}
	}
}

// abandonMove cancels a move because the log being copied is lost. The copy is kept on disk for the
// next start.
func (s *Set) abandonMove(r *Replica) { s.forgetMove(r) }

// Move performs the next step of the replica's move. It copies up to limit bytes, or one batch if
// that is larger. When everything has been copied, it exchanges the logs. buf is used for copying,
// and is returned for the next call. n is the number of bytes copied. Calls for the same replica
// must not overlap, and the caller must not hold any lock.
func (r *Replica) Move(now time.Time, limit int, buf []byte) (state MoveState, n int, _ []byte) {
	r.mu.Lock()
	if len(r.cancelled) > 0 {
		r.mu.Unlock()
		r.set.changing.Lock()
		defer r.set.changing.Unlock()
		r.set.checkCancelled(r)
		return MoveMore, 0, buf
	}
	m, log := r.move, r.Log()
	if m == nil || r.role.Load().offline != nil {
		r.mu.Unlock()
		return MoveDone, 0, buf
	}
	asked, accepted := m.asked, m.accepted
	r.mu.Unlock()
	n, caughtUp, buf, err := m.copy.CopyFrom(log, limit, buf, now)
	if err == nil {
		err = m.log.TrimCopy(now)
	}
	if err == nil && caughtUp && !asked {
		err = m.copy.PrepareTakeOver()
	}
	deletionWaits := m.log.StoredStartOffset() < min(r.starts.wanted.Load(), m.log.LogStartOffset())
	if err == nil && asked && !caughtUp && deletionWaits { // otherwise the exchange stores the start
		err = m.dir.Checkpoints().WriteStartOffsets()
	}
	if err != nil {
		return r.moveFailed(m, log, err), n, buf
	}
	r.mu.Lock()
	r.settleDeletionsLocked() // the copy's log start counts towards the low watermark
	r.mu.Unlock()
	switch {
	case !caughtUp:
		return MoveMore, n, buf
	case accepted || m.dir.ID.IsZero() || !r.set.canReport():
		return r.finishMove(now, m, buf), n, buf
	case !asked:
		r.askMove(m)
	}
	return MoveAsked, n, buf
}

// askMove reports the replica's future directory to the controller.
func (r *Replica) askMove(m *move) {
	r.mu.Lock()
	if r.move != m {
		r.mu.Unlock()
		return
	}
	m.asked = true
	r.starts.successor.Store(m.log)
	r.mu.Unlock()
	r.set.report().moving(r.key(), m.dir, func() {
		r.mu.Lock()
		m.accepted = true
		r.mu.Unlock()
		r.set.opts.Moving(r)
	})
}

// finishMove replaces the current log with the copy. While it runs, appends are blocked and nothing
// else can change the partition.
func (r *Replica) finishMove(now time.Time, m *move, buf []byte) MoveState {
	s := r.set
	s.changing.Lock()
	defer s.changing.Unlock()
	r.mu.Lock()
	old := r.Log()
	if r.move != m || r.role.Load().offline != nil {
		r.mu.Unlock()
		return MoveDone
	}
	_, caughtUp, _, err := m.copy.CopyFrom(old, finishBytes, buf, now)
	if err == nil && !caughtUp {
		r.mu.Unlock()
		return MoveMore
	}
	if err == nil {
		err = m.log.TakeOver(old)
	}
	if err != nil {
		r.mu.Unlock()
		return r.moveFailedChanging(m, old, err)
	}
	r.log.Store(m.log)
	r.move = nil
	r.moveTarget.Store(nil)
	r.starts.successor.Store(nil)
	old.SetMoving(false)
	r.settleDeletionsLocked()
	r.mu.Unlock()
	from := s.dirs.Of(old)
	s.dirs.DeleteMoved(from, old)
	for _, d := range []*Dir{from, m.dir} {
		err := errors.Join(d.Checkpoints().WriteRecoveryPoints(), d.Checkpoints().WriteStartOffsets(), d.Checkpoints().WriteHighWatermarks(), d.Checkpoints().WriteCleanedOffsets())
		if err != nil && d.Online() {
			s.opts.Note("checkpoints could not be written after a move between log directories", r.partition, err)
		}
	}
	if s.opts.Moved != nil {
		s.opts.Moved(r.partition, from.Name, m.dir.Name)
	}
	return MoveDone
}

func (r *Replica) moveFailed(m *move, from *storage.Log, err error) MoveState {
	r.set.changing.Lock()
	defer r.set.changing.Unlock()
	return r.moveFailedChanging(m, from, err)
}

// moveFailedChanging handles an error during a move. The caller must hold Set.changing.
//
//   - If the disk with the copy failed, the replica remains where it is. The same goes for a disk
//     without free space, where the copy would take space from others.
//   - If the current log has a corrupt batch or lacks a file, the move is cancelled. It would keep
//     the replica from handing its leadership over, which a repair may need.
//   - If the current log can't be read, the replica goes offline, as after any other failed read.
func (r *Replica) moveFailedChanging(m *move, from *storage.Log, err error) MoveState {
	s := r.set
	r.mu.Lock()
	current := r.move == m && r.Log() == from
	r.mu.Unlock()
	var bad *logfile.CorruptError
	switch {
	case !current || errors.Is(err, storage.ErrClosed):
		return MoveDone // the move was cancelled, or the log was closed
	case m.log.Err() != nil || m.dir.Err() != nil:
		s.opts.Note("move to another log directory was cancelled, because the directory failed", r.partition, err)
		s.endMove(r, true)
	case errors.Is(err, storage.ErrFull):
		s.opts.Note("move to another log directory was cancelled, because that directory lacks room", r.partition, fmt.Errorf("free space in %s, and ask again", m.dir.Name))
		s.cancelMove(r)
	case errors.As(err, &bad) || logfile.IsNotExist(err):
		s.opts.Note("move to another log directory was cancelled, because the log is corrupt", r.partition,
			fmt.Errorf("%w. When that is repaired, execute the reassignment again", err))
		from.Health().SuspectFile(err)
		r.mu.Lock()
		r.moveMetDamage = true
		r.mu.Unlock()
		s.cancelMove(r)
	default:
		s.opts.Note("move to another log directory failed", r.partition, err)
		s.abandonMove(r)
		_ = r.readFailed(err) // clients get the error with their next request
	}
	return MoveDone
}

// resumeMove resumes a move of the previous process for a replica just added to the set.
// A copy can outlive its topic if the original was offline when the topic was deleted. Such a copy
// is set aside.
func (s *Set) resumeMove(r *Replica) {
	for _, d := range s.Dirs() {
		l := d.Future(r.partition)
		if l == nil || !d.Online() {
			continue
		}
		if why := s.dirs.StrayBecause(s.Image(), l); why != nil {
			s.dirs.MarkStray("future replica", d, l, why)
		} else if d.Dir != r.Log().Dir() && r.movesTo() == nil {
			_ = l.SetTopicID(r.topicID) // a power failure may have lost it; an error ends the move
			l.SetConfig(*r.Log().Config())
			r.beginMove(l, d)
		}
	}
}
