package remote

// This file keeps a copy of a cluster from deleting its original's objects; tiered/owner.go has the
// rules.

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/tiered"
)

// heartbeatRounds is the pause between heartbeats, in task intervals. It is a guess. A copy goes
// unnoticed if its original has written none since the snapshots.
const heartbeatRounds = 2

// owning is what this process knows about the bucket's owner. Manager.mu guards it.
type owning struct {
	checking bool
	checked  time.Time // when the last check ended without an error
	renews   bool      // it has written a heartbeat
	judged   bool      // it has compared the heartbeats of all brokers
	isCopy   bool
	contest  *tiered.Heartbeat // it has yet to be written
	failure  error             // of the last check
	unread   error             // of the last attempt to read the heartbeats
}

var errCopy = errors.New("this cluster is a copy, has a copy, or has gone back to snapshots or to a metadata backup; if no other cluster needs the objects, run highwater tiered take-over")

// mayDelete reports whether the cluster is known to own the bucket. Otherwise it says why not.
func (m *Manager) mayDelete(p tiered.Partition) bool {
	var o owning
	var unreadable error
	m.locked(func() { o, unreadable = m.owning, m.ownerUnreadable })
	switch {
	case o.isCopy:
		o.failure = errCopy
	case unreadable != nil:
		o.failure = fmt.Errorf("check whether this cluster owns its bucket: %w", unreadable)
	case o.judged && o.unread == nil:
		return true
	case o.failure == nil: // the first check is under way
		return false
	}
	m.meters.count(p, DeleteErrors, 1)
	m.warn("keeping remote segments that are due for deletion", p, o.failure)
	return false
}

// noteOwnerShard takes the result of a shard's round. No check begins while the shard with the
// Ownership can't be read, so a contest would go unnoticed.
func (m *Manager) noteOwnerShard(s *shard, err error) {
	if s.hasOwnership() {
		m.locked(func() { m.ownerUnreadable = err })
	}
}

// hasOwnership reports whether the shard is the one that every broker needs for its checks.
func (s *shard) hasOwnership() bool {
	return s == s.m.shardOf(tiered.OwnerPartition) && s.m.hasCatalog()
}

func (m *Manager) hasCatalog() bool {
	return m.o.Replicas().Image().Topic(kafka.RemoteLogMetadata) != nil
}

// beginOwnerCheck begins a check, if one is due.
func (m *Manager) beginOwnerCheck(s *shard) {
	m.mu.Lock()
	defer m.mu.Unlock()
	before := m.owning
	if before.checking || m.o.Now().Sub(before.checked).Abs() < m.rounds(heartbeatRounds) {
		return
	}
	m.owning.checking = true
	m.o.Go(func(ctx context.Context) {
		o := before
		o.failure = m.checkOwner(ctx, s, &o)
		if o.failure == nil {
			o.checked = m.o.Now()
		} else {
			o.failure = fmt.Errorf("check whether this cluster owns its bucket: %w", o.failure)
		}
		m.locked(func() { m.owning = o })
		if o.judged { // until then, mayDelete reports it
			m.warn("could not renew this broker's heartbeat in remote storage; retrying", s.id(), o.failure)
		}
		if o.isCopy && !before.isCopy {
			m.o.Warn("deleting nothing in remote storage, because the bucket has another history of this cluster", "error", errCopy)
		}
		if o.judged != before.judged || o.isCopy != before.isCopy || (o.unread == nil && before.unread != nil) {
			m.Wake()
		}
	})
}

// checkOwner applies the rules 1 to 4, and updates o as far as it gets.
func (m *Manager) checkOwner(ctx context.Context, s *shard, o *owning) error {
	found, err := m.readHeartbeats(ctx, !o.judged)
	o.unread = err
	if err != nil {
		return err
	}
	if err := m.awaitHeartbeats(ctx, found); err != nil {
		return err
	}
	if err := s.sync(ctx, 0); err != nil {
		return err
	}
	var recorded tiered.Ownership
	s.locked(func() { recorded = s.catalog.Ownership() })
	image, verdict := m.o.Replicas().Image(), recorded
	for id, h := range found { // any order
		if b := image.Broker(id); b != nil && h.Contradicts(heartbeatOf(image, b, recorded), o.renews, m.o.MetadataTime(h.Seen)) {
			verdict = tiered.Ownership{Term: max(verdict.Term, h.Term), Copy: true}
		}
	}
	if recorded.Contests(verdict) {
		o.contest = &tiered.Heartbeat{Term: verdict.Term}
	}
	if contest, ok := found[tiered.Contest]; ok && contest.Term >= verdict.Term {
		verdict, o.contest = tiered.Ownership{Term: contest.Term, Copy: true}, nil
	}
	o.judged, o.isCopy = true, verdict.Copy
	// The contest comes first, because a restart after the record would forget it. A copy that may
	// not write to the bucket still needs the record.
	uncontested := m.writeContest(ctx, o, verdict)
	if verdict != recorded {
		r := tiered.OwnerRecord(verdict)
		_, err := s.write(ctx, r, r.State)
		o.judged = err == nil // or the next check would read only this broker's heartbeat, and forget
		return errors.Join(err, uncontested)
	}
	// The registration of a fenced broker may just be being replaced.
	b := image.Broker(m.o.ID)
	if verdict.Copy || m.o.NeverDeletes || b == nil || b.Fenced {
		return uncontested
	}
	h := heartbeatOf(image, b, verdict)
	h.Appended = m.o.MetadataTime(h.Seen)
	err = m.o.Store.WriteHeartbeat(ctx, m.o.Cluster(), m.o.ID, h)
	o.renews = o.renews || err == nil
	return err
}

// writeContest writes o.contest, unless a takeover has ended it. A broker that never deletes lays
// no claim to the bucket.
func (m *Manager) writeContest(ctx context.Context, o *owning, verdict tiered.Ownership) error {
	if o.contest != nil && o.contest.Term == verdict.Term && !m.o.NeverDeletes {
		if err := m.o.Store.WriteHeartbeat(ctx, m.o.Cluster(), tiered.Contest, *o.contest); err != nil {
			return err
		}
	}
	o.contest = nil
	return nil
}

// readHeartbeats reads the contest, and this broker's heartbeat or those of all.
func (m *Manager) readHeartbeats(ctx context.Context, all bool) (map[kafka.BrokerID]tiered.Heartbeat, error) {
	ids := []kafka.BrokerID{tiered.Contest}
	for b := range m.o.Replicas().Image().Brokers() {
		if all || b.ID == m.o.ID {
			ids = append(ids, b.ID)
		}
	}
	found := map[kafka.BrokerID]tiered.Heartbeat{}
	for _, id := range ids {
		switch h, err := m.o.Store.ReadHeartbeat(ctx, m.o.Cluster(), id); {
		case err == nil:
			found[id] = h
		case !errors.Is(err, tiered.ErrMissing):
			return nil, err
		}
	}
	return found, nil
}

// awaitHeartbeats returns with metadata that is newer than the heartbeats.
func (m *Manager) awaitHeartbeats(ctx context.Context, found map[kafka.BrokerID]tiered.Heartbeat) error {
	for _, h := range found { // any order
		if h.Seen > m.o.Replicas().Image().Provenance().Offset {
			return m.o.AwaitMetadata(ctx)
		}
	}
	return nil
}

func heartbeatOf(image *metadata.Image, b *metadata.Broker, o tiered.Ownership) tiered.Heartbeat {
	return tiered.Heartbeat{Term: o.Term, Incarnation: b.Incarnation.String(), Registered: kafka.Offset(b.Epoch), Seen: image.Provenance().Offset}
}
