package remote

// This file finds out which segments the store has lost, and decides who uploads their records
// again. tiered/missing.go explains why their entries stay.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/tiered"
)

// These values count task intervals, and are guesses.
const (
	// followerRounds is how long a follower leaves it to the leader to replace a segment.
	followerRounds = 4
	// recheckRounds is the pause between searches for objects that an operator has restored.
	recheckRounds = 4
)

// losses is what a replica does about missing segments. Manager.mu guards it.
type losses struct {
	since     time.Time       // local records have lacked their upload since then, or zero
	suspect   *tiered.Segment // a download from it has failed
	rechecked time.Time
	next      int       // of the missing segments, for the next search
	failed    time.Time // of the last new upload of lost records, unless that has finished
}

// isAnswer reports whether the result of a verification says if the segment can be read.
func isAnswer(err error) bool {
	return err == nil || errors.Is(err, tiered.ErrMissing) || errors.Is(err, tiered.ErrUnreadable)
}

// verify asks the store about a segment, and lets later views know the answer.
func (m *Manager) verify(ctx context.Context, seg *tiered.Segment) error {
	err := m.o.Store.Verify(ctx, seg)
	if err == nil {
		err = m.rereadDoubted(ctx, seg)
	}
	if isAnswer(err) {
		m.setMissing(seg, err != nil)
	}
	return failed(seg, err)
}

// noteDamage looks at the error of a read from an offset on. If the bytes were damaged, the segment
// counts as missing until a verification can read it, so that readers prefer a stand-in at once.
func (m *Manager) noteDamage(seg *tiered.Segment, offset kafka.Offset, err error) {
	if errors.Is(err, tiered.ErrDamaged) {
		m.doubt(seg, offset)
		m.setMissing(seg, true)
		m.downloadFailed(seg, err)
	}
}

// doubt lets the next verifications read a segment from an offset on.
func (m *Manager) doubt(seg *tiered.Segment, offset kafka.Offset) {
	s := m.shardOf(seg.Partition)
	s.locked(func() {
		if now := s.catalog.Segment(seg.Partition, seg.ID); now != nil && (now.Doubted == nil || offset < *now.Doubted) {
			s.catalog.SetDoubted(seg.Partition, seg.ID, &offset)
		}
	})
}

// rereadDoubted returns ErrUnreadable if one of the small files is damaged, or a batch from the
// doubted offset on. Otherwise the doubt ends: the download was wrong, or the object is restored.
func (m *Manager) rereadDoubted(ctx context.Context, seg *tiered.Segment) error {
	s := m.shardOf(seg.Partition)
	s.locked(func() { seg = s.catalog.Segment(seg.Partition, seg.ID) })
	if seg == nil || seg.Doubted == nil {
		return nil
	}
	err := m.source.check(ctx, seg, *seg.Doubted)
	if errors.Is(err, tiered.ErrDamaged) {
		return fmt.Errorf("%w: %w", tiered.ErrUnreadable, err)
	} else if err == nil {
		s.locked(func() { s.catalog.SetDoubted(seg.Partition, seg.ID, nil) })
	}
	return err
}

// checkRange calls verify or readBack for the segments with offsets in [from, end).
func checkRange(ctx context.Context, v *tiered.View, from, end kafka.Offset, check func(context.Context, *tiered.Segment) error) error {
	for _, p := range v.Within(from, end) {
		if err := check(ctx, p.Segment); err != nil {
			return err
		}
	}
	return nil
}

func (m *Manager) setMissing(seg *tiered.Segment, missing bool) {
	s := m.shardOf(seg.Partition)
	s.locked(func() { s.catalog.SetMissing(seg.Partition, seg.ID, missing) })
}

// watchedStore notes failed downloads, so that the next one can use another upload of the records.
type watchedStore struct {
	tiered.Store
	failed func(*tiered.Segment, error)
}

func (w watchedStore) ChunkSize(ctx context.Context, s *tiered.Segment) (int, error) {
	size, err := tiered.ChunkSize(ctx, w.Store, s)
	if err != nil {
		w.failed(s, err)
	}
	return size, err
}

func (w watchedStore) Read(ctx context.Context, s *tiered.Segment, position int64, into []byte) error {
	err := w.Store.Read(ctx, s, position, into)
	if err != nil {
		w.failed(s, err)
	}
	return err
}

func (w watchedStore) Part(ctx context.Context, s *tiered.Segment, p tiered.Part) ([]byte, error) {
	b, err := w.Store.Part(ctx, s, p)
	if err != nil {
		w.failed(s, err)
	}
	return b, err
}

func (m *Manager) downloadFailed(seg *tiered.Segment, err error) {
	if isAnswer(err) {
		m.setMissing(seg, true)
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, t := range m.tasks { // any order
		if t.id.Key() == seg.Partition.Key() && !superseded(err) {
			t.losses.suspect = seg
		}
	}
}

// takeDoubtsLocked returns the questions about segments that may have gone, or come back.
func (m *Manager) takeDoubtsLocked(t *task, k *outlook) (questions []verification) {
	l, now := &t.losses, m.o.Now()
	ask := func(s *tiered.Segment) { questions = append(questions, verification{Span: tiered.Span{Segment: s}}) }
	if l.suspect != nil {
		ask(l.suspect)
		l.suspect = nil
	}
	if now.Sub(l.rechecked).Abs() < m.rounds(recheckRounds) || len(k.Unreadable(k.Start, k.epochs.End)) == 0 {
		return questions
	}
	l.rechecked = now
	missing := slices.DeleteFunc(slices.Clone(k.Segments), func(s *tiered.Segment) bool { return !s.Missing })
	for range min(len(missing), maxQuestions) {
		ask(missing[l.next%len(missing)])
		l.next++
	}
	return questions
}

func (m *Manager) rounds(n int) time.Duration {
	return duration.Of(n, m.o.Config().RemoteLogManagerTaskInterval())
}

// onDisk returns the offsets that this replica has, even if their batches are damaged.
func (k *outlook) onDisk() (spans []tiered.Span) {
	from := k.LocalStart
	for _, gap := range append(slices.Clone(k.absent), tiered.Span{From: k.epochs.End}) {
		if from < gap.From {
			spans = append(spans, tiered.Span{From: from, End: gap.From})
		}
		from = max(from, gap.End)
	}
	return spans
}

// onlyLocal returns the local records whose upload is missing.
func (k *outlook) onlyLocal() (spans []tiered.Span) {
	for _, p := range k.onDisk() {
		spans = append(spans, k.Unreadable(p.From, p.End)...)
	}
	return spans
}

// missing returns the records that are neither on this disk nor in the store.
func (k *outlook) missing() []tiered.Span {
	spans := k.served().Unreadable(k.Start, k.LocalStart)
	for _, p := range k.absent {
		spans = append(spans, k.served().Unreadable(max(p.From, k.LocalStart), p.End)...)
	}
	return spans
}

// mustReplace reports whether a replica should upload records again now. A follower does that too,
// because the leader may have dropped its copy before the loss.
func (m *Manager) mustReplace(t *task, k *outlook, leads bool) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	l, now := &t.losses, m.o.Now()
	if len(k.onlyLocal()) == 0 {
		l.since = time.Time{}
		return false
	}
	if l.since.IsZero() {
		l.since = now
	}
	return leads || now.Sub(l.since).Abs() >= m.rounds(followerRounds)
}

func (m *Manager) noteReplacement(t *task, done bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	t.losses.failed = time.Time{}
	if !done {
		t.losses.failed = m.o.Now()
	}
}

// replacementPauses reports whether other uploads go first. The pause outlasts the longest one
// after a failure, so that they get their turn.
func (m *Manager) replacementPauses(t *task) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.o.Now().Sub(t.losses.failed).Abs() < m.rounds(2*maxRetryRounds)
}

// maxWitnesses bounds the questions of sharesStore.
const maxWitnesses = 8

// sharesStore returns an error unless a follower is known to use the store from which a segment is
// missing. With a wrong bucket, it would upload its whole log to where no other broker looks.
func (m *Manager) sharesStore(ctx context.Context, k *outlook, missing *tiered.Segment) error {
	if missing.Broker == m.o.ID {
		return nil
	}
	asked := 0
	for _, s := range slices.Backward(k.Segments) {
		if s.State != tiered.CopyFinished || s.Missing || s.Broker == m.o.ID || asked == maxWitnesses {
			continue
		}
		asked++
		if err := m.verify(ctx, s); err == nil || !isAnswer(err) {
			return err
		}
	}
	return fmt.Errorf("this follower finds no upload of another broker, so it may not use the store of broker %d", missing.Broker)
}
