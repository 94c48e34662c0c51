package remote

// This file gives up remote records that are lost for good, for highwater skip-lost. The leader
// uploads a stand-in for them. Their old entries stay until they expire, so nothing is deleted.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension/tieredmsg"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/tiered"
)

// skipQuestion is a tieredmsg.Skip in a form that can be compared.
type skipQuestion string

// SkipLost implements replica.Remote.
func (m *Manager) SkipLost(r *replica.Replica, q tieredmsg.Skip) tieredmsg.Loss {
	answer, err := m.searches.ask(skipQuestion(fmt.Sprint(q)), func(ctx context.Context) (any, error) {
		loss, err := m.skipLost(ctx, r, q)
		if err != nil {
			loss = tieredmsg.Loss{Error: err.Error()}
		}
		return loss, nil
	})
	loss, _ := answer.(tieredmsg.Loss)
	loss.Pending = err != nil
	return loss
}

func (m *Manager) skipLost(ctx context.Context, r *replica.Replica, q tieredmsg.Skip) (loss tieredmsg.Loss, _ error) {
	asked := tieredmsg.Range{First: q.First, Last: q.Last}
	k, err := m.lookAtLosses(ctx, r.Log(), asked, q.Doubted)
	if err != nil {
		return loss, err
	}
	gaps := k.Gaps(k.Marks)
	loss.Lost, loss.Unlisted = touching(append(k.missing(), gaps...), asked), touching(gaps, asked)
	loss.Readable = touching(k.readable(), asked)
	if leads, _ := r.Leads(); !leads && q.Drop {
		return loss, kerr.NotLeaderOrFollower
	} else if !leads {
		return loss, nil
	}
	if q.Drop && !slices.Equal(loss.Lost, []tieredmsg.Range{asked}) {
		return loss, errors.New("other offsets are lost now; repeat the command")
	}
	for _, lost := range loss.Lost {
		m.describeRemains(ctx, k, lost, &loss)
		s, guessed, err := m.standInFor(ctx, k, lost)
		if err == nil && q.Drop {
			err = m.uploadStandIn(ctx, k, s)
		}
		if err != nil && q.Drop { // a plan goes on, because the tool drops the later ranges first
			return loss, err
		}
		loss.Guessed = append(loss.Guessed, guessed...)
	}
	return loss, nil
}

// describeRemains finds the segments of a lost range whose records aren't known to be gone.
func (m *Manager) describeRemains(ctx context.Context, k *outlook, lost tieredmsg.Range, loss *tieredmsg.Loss) {
	for _, p := range k.served().Unreadable(lost.First, lost.Last+1) {
		if p.Doubted != nil {
			loss.Doubted = append(loss.Doubted, *p.Doubted)
		}
		if err := m.source.readsAt(ctx, p.Segment, p.Start); !errors.Is(err, tiered.ErrMissing) {
			loss.Remains = append(loss.Remains, tieredmsg.Range{First: p.From, Last: p.End - 1})
		}
	}
}

// lookAtLosses asks the store about the segments in a range, and about its lost neighbors. It also
// reads the offsets that another broker doubts.
func (m *Manager) lookAtLosses(ctx context.Context, log *storage.Log, r tieredmsg.Range, doubted []kafka.Offset) (*outlook, error) {
	id := partitionOf(log.Partition(), log.TopicID())
	if err := m.shardOf(id).sync(ctx, 0); err != nil {
		return nil, err
	}
	k, err := m.look(log)
	if err != nil {
		return nil, err
	}
	for _, s := range k.Segments {
		if s.State != tiered.CopyFinished || s.Last < r.First-1 || s.Start-1 > r.Last {
			continue
		}
		if i := slices.IndexFunc(doubted, func(o kafka.Offset) bool { return s.Start <= o && o <= s.Last }); i >= 0 {
			m.doubt(s, doubted[i])
		}
		if err := m.verify(ctx, s); !isAnswer(err) {
			return nil, err
		}
	}
	return m.look(log)
}

// served leaves out the rule about doomed segments. One of them may still replace a missing one.
func (k *outlook) served() *tiered.View { return &tiered.View{Spans: k.Spans} }

func (k *outlook) readable() []tiered.Span {
	spans := slices.DeleteFunc(slices.Clone(k.Spans), func(p tiered.Span) bool { return p.Missing })
	return append(spans, k.onDisk()...)
}

// touching joins spans, and returns those that overlap a range.
func touching(spans []tiered.Span, r tieredmsg.Range) (out []tieredmsg.Range) {
	for _, p := range slices.SortedFunc(slices.Values(spans), func(a, b tiered.Span) int { return cmp.Compare(a.From, b.From) }) {
		if n := len(out); n > 0 && p.From <= out[n-1].Last+1 {
			out[n-1].Last = max(out[n-1].Last, p.End-1)
		} else {
			out = append(out, tieredmsg.Range{First: p.From, Last: p.End - 1})
		}
	}
	return slices.DeleteFunc(out, func(o tieredmsg.Range) bool { return !o.Overlaps(r) })
}

// standInFor ends the transactions that are open before a lost range, unless they are known to go
// on after it. A copy of the log would otherwise give them the outcome of the next transaction.
func (m *Manager) standInFor(ctx context.Context, k *outlook, lost tieredmsg.Range) (s *standIn, guessed []tieredmsg.Transaction, err error) {
	end := lost.Last + 1
	s = &standIn{from: lost.First, history: tiered.History{Epochs: k.epochs.Epochs, End: end}, timestamp: m.timestampOf(k, lost)}
	if _, ok := s.history.At(s.from); !ok {
		return nil, nil, fmt.Errorf("the leader epoch of offset %d is lost too; use highwater delete-records", s.from)
	}
	if s.from > k.Start {
		if s.producers, err = m.source.producers(ctx, tiered.NewView(k.Listing, tiered.History{Epochs: k.epochs.Epochs, End: s.from})); err != nil {
			return nil, nil, err
		}
	}
	var open []logfile.SnapshotEntry
	open, s.stable = openOf(s.producers, s.from)
	exact, known := k.log.Tier().ProducersAt(end)
	var later []logfile.AbortedEntry
	if open != nil && !known {
		if later, err = m.aborted(ctx, k, end, s.from); err != nil {
			return nil, nil, err
		}
	}
	within, complete := m.abortedWithin(ctx, k, lost)
	for i, p := range s.producers {
		aborts := func(e logfile.AbortedEntry) bool {
			return e.ProducerID == p.ProducerID && e.FirstOffset <= p.TxnFirstOffset && p.TxnFirstOffset <= e.LastOffset
		}
		staysOpen := func(e logfile.SnapshotEntry) bool {
			return e.ProducerID == p.ProducerID && e.TxnFirstOffset == p.TxnFirstOffset
		}
		switch {
		case p.TxnFirstOffset < 0 || slices.ContainsFunc(later, aborts) || slices.ContainsFunc(exact, staysOpen):
			continue
		case slices.ContainsFunc(within, aborts):
			s.aborts = append(s.aborts, p)
		default:
			s.commits = append(s.commits, p)
			if !complete {
				guessed = append(guessed, tieredmsg.Transaction{Producer: p.ProducerID, First: p.TxnFirstOffset})
			}
		}
		s.producers[i].TxnFirstOffset = kafka.NoOffset
	}
	if known {
		s.producers = exact
	}
	return s, guessed, nil
}

// abortedWithin returns what is left of the transaction indexes of a lost range.
func (m *Manager) abortedWithin(ctx context.Context, k *outlook, lost tieredmsg.Range) (all []logfile.AbortedEntry, complete bool) {
	complete = k.Covered(lost.First) > lost.Last
	for _, p := range k.served().Within(lost.First, lost.Last+1) {
		entries, err := m.source.aborted(ctx, p.Segment)
		complete = complete && err == nil
		for _, e := range entries {
			if e.LastOffset < p.End {
				all = append(all, e)
			}
		}
	}
	return all, complete
}

// timestampOf returns a time that lets a stand-in expire with the lost records, or with the next.
func (m *Manager) timestampOf(k *outlook, lost tieredmsg.Range) int64 {
	if later := k.After(lost.Last); len(later) > 0 {
		return later[0].MaxTimestamp
	}
	return m.o.Now().UnixMilli()
}

func (m *Manager) uploadStandIn(ctx context.Context, k *outlook, s *standIn) error {
	if !k.log.Config().Tier.Copies() {
		return errors.New("this topic uploads nothing; set remote.log.copy.disable=false first")
	}
	seg, objects, err := s.build(ctx, k.id, m.o.NewID())
	if err != nil {
		return err
	}
	shard := m.shardOf(k.id)
	if _, err := shard.write(ctx, seg, tiered.CopyStarted); err != nil {
		return err
	}
	if seg.Custom, err = m.o.Store.Copy(ctx, &seg, objects); err == nil {
		err = cmp.Or(m.o.Store.Verify(ctx, &seg), k.unchanged())
	}
	if err != nil {
		_, _ = shard.write(ctx, seg, tiered.DeleteStarted) // otherwise it waits for the next attempt
		return err
	}
	if _, err := shard.write(ctx, seg, tiered.CopyFinished); err != nil {
		return err
	}
	m.o.Warn("gave up lost remote records", "partition", k.id.String(), "firstOffset", seg.Start, "lastOffset", seg.Last, "standIn", seg.ID.String())
	m.Wake()
	return nil
}
