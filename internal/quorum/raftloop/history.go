package raftloop

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/quorum/fork"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/record"
)

// This file keeps a replica from giving up committed metadata to a quorum with another history.
//
// Raft compares logs by offsets and epochs. That isn't enough if controllers with empty disks have
// elected each other: they count from the same offset and epoch again, under the same cluster id.
// A follower would truncate its log, replace it with their snapshot, or append their records to its
// own.
//
// So the first response of a leader is held back. The replica fetches a batch that it already has
// and that the leader must have too, and compares the checksums. They cover timestamps, so two
// histories don't have the same. A snapshot has no batches to compare; see origin.go.
//
// If the leader lacks something, more such requests find the offset at which the logs part. A
// common beginning means that the quorum has gone back in time; see rewind.go.
//
// A quorum that quorum-recover began may replace anything. Its epochs identify it.

// ErrOtherHistory is wrapped by the error that stops a replica whose leader has another history.
var ErrOtherHistory = errors.New("the quorum has another history than this node")

// leadership is a leader at one address in one epoch.
type leadership struct {
	node  raft.Node
	epoch int32
}

// pendingFetch is a Fetch without a response yet.
type pendingFetch struct {
	raft.Send
	// held is the response to Send while the leader is asked for the batch own, and nil before.
	held *raft.Response
	own  record.Batch
	// search is set once the leader is known to lack records. difference says how that showed.
	search     *fork.Search
	difference string
}

func (f *pendingFetch) request() *kmsg.FetchRequest { return f.Msg.(*kmsg.FetchRequest) }

func (f *pendingFetch) asked() *kmsg.FetchRequestTopicPartition {
	return &f.request().Topics[0].Partitions[0]
}

// fetchResult returns the partition of a successful Fetch response, or nil.
func fetchResult(ev *raft.Response) *kmsg.FetchResponseTopicPartition {
	m, ok := ev.Msg.(*kmsg.FetchResponse)
	if !ok || ev.Err != nil || m.ErrorCode != 0 || len(m.Topics) != 1 || len(m.Topics[0].Partitions) != 1 || m.Topics[0].Partitions[0].ErrorCode != 0 {
		return nil
	}
	return &m.Topics[0].Partitions[0]
}

// Comparing reports whether a response of the leader is being held back.
func (r *Replica) Comparing() bool {
	for _, f := range r.fetches {
		if f.held != nil {
			return true
		}
	}
	return false
}

// fetchAnswered passes the response to a Fetch to raft, once the leader is known to continue this
// log.
func (r *Replica) fetchAnswered(now time.Time, f pendingFetch, ev raft.Response) error {
	p, s, asked := fetchResult(&ev), r.Status(), f.asked()
	from := leadership{f.To, asked.CurrentLeaderEpoch}
	switch {
	case p == nil:
		r.compared = leadership{} // another process may answer the next request
		return r.Step(now, ev)
	case kafka.LeaderEpoch(from.epoch) != s.Epoch || asked.FetchOffset != s.LogEnd || kafka.LeaderEpoch(asked.LastFetchedEpoch) != s.LogEndEpoch:
		return r.Step(now, *cmp.Or(f.held, &ev)) // raft ignores a response that is outdated
	case s.Superseded:
		return r.Step(now, ev)
	case f.search != nil:
		result := compare(f.own, p)
		if atLeadersEnd := len(p.RecordBatches) == 0 && p.SnapshotID.EndOffset < 0; atLeadersEnd {
			result = fork.Different
		}
		f.search.Compared(f.own.BaseOffset(), f.own.NextOffset(), result)
		return r.continueSearch(f)
	case f.held != nil:
		if compare(f.own, p) == fork.Different {
			return r.searchFork(f, f.held, "the batch at offset %d differs", f.own.BaseOffset())
		}
		if fetchResult(f.held).DivergingEpoch.Epoch < 0 {
			r.compared = from
		}
		return r.Step(now, *f.held)
	}
	// The leader must have the record before shared, in the same batch as this log.
	shared, committed := s.LogEnd, min(s.Committed, s.LogEnd)
	switch end := p.DivergingEpoch; {
	case end.Epoch >= 0:
		if end.EndOffset < committed {
			return r.searchFork(f, &ev, "only the records below offset %d are the same, but those below %d are committed", end.EndOffset, committed)
		}
		shared = min(shared, end.EndOffset)
		if epoch, ok := r.epochAt(shared - 1); !ok || epoch != kafka.LeaderEpoch(end.Epoch) {
			shared = committed
		}
	case p.SnapshotID.EndOffset >= 0:
		if id := p.SnapshotID; id.EndOffset > 0 && id.EndOffset <= committed {
			return r.otherHistory("its snapshot at offset %d lacks the records that are committed below %d", id.EndOffset, committed)
		}
		return r.Step(now, ev)
	case r.compared == from:
		return r.Step(now, ev)
	}
	if shared <= s.LogStart {
		if p.DivergingEpoch.Epoch < 0 {
			r.compared = from
		}
		return r.Step(now, ev)
	}
	return r.askForBatch(f, &ev, shared-1)
}

// searchFork begins to look for the first batch that the leader lacks. The last arguments describe
// the leader's log.
func (r *Replica) searchFork(f pendingFetch, held *raft.Response, format string, args ...any) error {
	f.held, f.difference = held, fmt.Sprintf(format, args...)
	f.search = fork.NewSearch(r.log.StartOffset(), r.log.EndOffset())
	return r.continueSearch(f)
}

// continueSearch asks for the next batch, or returns the error that ends this replica.
func (r *Replica) continueSearch(f pendingFetch) error {
	if offset, more := f.search.Next(); more {
		return r.askForBatch(f, f.held, offset)
	}
	if offset, proven := f.search.Fork(); proven && offset < r.log.EndOffset() {
		return r.forkedAt(offset)
	}
	return r.otherHistory("%s", f.difference)
}

// askForBatch holds a response back, and asks its sender for the batch with a record of this log.
func (r *Replica) askForBatch(f pendingFetch, ev *raft.Response, offset kafka.Offset) error {
	buf, err := r.log.Read(offset, 1)
	if err != nil {
		return err
	}
	if err := checkBatches(buf, offset); err != nil {
		return fmt.Errorf("%s: %w; move this directory away, and the node fetches the metadata again", r.dir, err)
	}
	if f.own, _, err = record.Next(buf); err != nil {
		return err
	}
	f.held = ev
	r.fetches[f.Corr] = f

	m := *f.request()
	m.Topics = slices.Clone(m.Topics)
	m.Topics[0].Partitions = slices.Clone(m.Topics[0].Partitions)
	// Without an id, this request doesn't lower the offset that the leader knows of this replica.
	m.ReplicaID, m.ReplicaState.ID = int32(kafka.NoBroker), int32(kafka.NoBroker)
	m.MaxWaitMillis, m.MaxBytes = 0, int32(len(f.own))
	p := &m.Topics[0].Partitions[0]
	p.FetchOffset, p.LastFetchedEpoch = f.own.BaseOffset(), int32(r.epochBefore(f.own.BaseOffset()))
	r.send(raft.Send{Corr: f.Corr, To: f.To, Msg: &m, Timeout: f.Timeout})
	return nil
}

// epochBefore returns the epoch of the record before offset, which may be in a snapshot.
func (r *Replica) epochBefore(offset kafka.Offset) (epoch kafka.LeaderEpoch) {
	for _, s := range r.snapshots {
		if s.id.Offset == offset {
			return s.id.Epoch
		}
	}
	for _, e := range r.log.Epochs() {
		if e.Offset < offset {
			epoch = e.Epoch
		}
	}
	return epoch
}

// compare compares a batch with the leader's answer to askForBatch. A leader that has deleted the
// batch, or sends a damaged one, proves nothing.
func compare(own record.Batch, p *kmsg.FetchResponseTopicPartition) fork.Comparison {
	if p.DivergingEpoch.Epoch >= 0 {
		return fork.Different
	}
	b, _, err := record.Next(p.RecordBatches)
	switch {
	case err != nil || b == nil || b.Check() != nil:
		return fork.Unknown
	case b.CRC() != own.CRC():
		return fork.Different
	}
	return fork.Same
}

// otherHistory returns the error that stops this node. The arguments describe the leader's log.
// Old nodes and new ones both get here, so the text must not say which side is right.
func (r *Replica) otherHistory(format string, args ...any) error {
	return fmt.Errorf("%w: compared with the leader of epoch %d, %s. This node stops, and keeps its metadata and partitions. "+
		"Probably controllers with empty disks have elected each other, or one was formatted with --standalone. "+
		"Either side may be the one with your data, so compare them before you change anything. %s"+
		"Stop all nodes, and run highwater quorum-recover DIR on each, with its own metadata log directory (here %s) and no option: "+
		"that counts its topics and changes nothing. The history to keep usually has more topics and began earlier. "+
		"On the controllers of the history that you give up, move the log directories aside and format new ones. "+
		"Don't empty them: a controller that is also a broker has its partitions there. "+
		"On nodes of that history that are only brokers, move away __cluster_metadata-0: partitions that the quorum doesn't know are then renamed to -stray. "+
		"Then start the controllers of the history that you keep, and the others after them. "+
		"If no controller has all of that history, see highwater help quorum-recover. "+
		"If instead you have restored the controllers from much older snapshots than this node, and want their state, "+
		"run this command and start the node again: highwater metadata-rewind --from %d --to 0 %s",
		ErrOtherHistory, r.Status().Epoch, fmt.Sprintf(format, args...), r.describeHistory(), r.opt.MetadataLogDir, r.log.EndOffset(), r.opt.MetadataLogDir)
}

// describeHistory returns sentences by which an operator can recognise this node's history. It
// leaves out facts that it can't read.
func (r *Replica) describeHistory() (text string) {
	if own, err := r.ownOrigin(); err == nil {
		text = fmt.Sprintf("Topics on this node: %d. ", len(own.topics))
	}
	start := r.log.StartOffset()
	if start == r.log.EndOffset() {
		return text
	}
	buf, err := r.log.Read(start, 1)
	if err != nil {
		return text
	}
	if b, _, err := record.Next(buf); err == nil && b != nil {
		text += fmt.Sprintf("Its oldest record: offset %d, written %s (CreateTime %d in kafka-dump-log.sh). ",
			b.BaseOffset(), time.UnixMilli(b.BaseTimestamp()).UTC().Format(time.RFC3339), b.BaseTimestamp())
	}
	return text
}
