package lagloop

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/txn"
	"github.com/highwater/highwater/internal/insight/lag"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/log/storage"
)

// lately is how long a fetch or a quota's pause counts. An idle fetch session looks at its topics
// only so often.
const lately = 30 * time.Second

func (l *Loop) answer(q *lag.Question) *lag.Answer {
	a, now := new(lag.Answer), time.Now()
	for _, p := range q.Probes {
		a.Logs = append(a.Logs, l.describe(now, p))
	}
	if len(q.Clients) > 0 {
		for _, r := range l.o.Readers(now, setOf(q.Clients)) {
			if now.Sub(r.LastRead) > 2*lately && now.Sub(r.LastThrottled) > lately {
				continue
			}
			x := lag.Reader{Topic: r.Topic, ClientID: r.ClientID, Host: r.Host.Unmap()}
			if now.Sub(r.LastThrottled) <= lately {
				a.Throttled = append(a.Throttled, x)
			} else if now.Sub(r.LastFetch) <= lately {
				a.Fetching = append(a.Fetching, x)
			}
		}
	}
	if len(q.Producers) > 0 {
		a.TransactionalIDs = l.transactionalIDs(q.Producers)
	}
	if len(q.Starts) > 0 {
		l.startsAnnounced(q.Starts)
	}
	return a
}

func setOf[T comparable](list []T) map[T]bool {
	set := make(map[T]bool, len(list))
	for _, x := range list {
		set[x] = true
	}
	return set
}

func (l *Loop) describe(now time.Time, p lag.Probe) *lag.Log {
	r, err := l.o.Replicas.Lookup(p.Topic, p.Partition)
	if err != nil {
		return nil
	}
	if leads, _ := r.Leads(); !leads {
		return nil
	}
	log := r.Log()
	out := new(lag.Log)
	if p.Offset < 0 {
		first, found := log.Arrivals().FirstSince(time.UnixMilli(p.Since))
		if p.Since == 0 || !found {
			out.Start, out.End = log.LogStartOffset(), r.HighWatermark()
			return out
		}
		p.Offset, out.FirstUnread = first, &first
	}
	out.Backlog = log.Arrivals().Backlog(now, p.Offset, r.HighWatermark())
	if p.ShareGroup != "" {
		out.Progress = l.o.Shares.Progress(p.ShareGroup, kafka.TopicIDPartition{TopicID: r.TopicID(), Partition: p.Partition})
	}
	next := max(p.Offset, out.Start)
	if next >= out.End {
		return out
	}
	out.Damaged = slices.ContainsFunc(log.Damage(), func(d segment.Damage) bool { return d.First <= next && next < d.End })
	if out.Unread || out.Unexamined || out.Doubtful > 0 || out.Transaction != nil {
		out.Expires, out.ExpiryUnknown = l.expiry(now, log, r.TopicID(), next)
	}
	if !out.Damaged && (out.Unexamined || out.ExpiryUnknown) {
		l.locked(func() {
			if len(l.examinations) < maxExaminations {
				l.examinations[examination{log, next}] = true
			}
		})
		l.toExamine.raise()
	}
	return out
}

func stalled(log *storage.Log) bool { return log.Dir().Waits().ReadsStalled.Load() }

func (l *Loop) expiry(now time.Time, log *storage.Log, topic kafka.TopicID, offset kafka.Offset) (_ *time.Duration, unknown bool) {
	c := log.Config()
	if !c.Delete || (c.RetentionTime < 0 && c.RetentionBytes < 0) {
		return nil, false
	}
	newest, bytesAfter, known := log.Arrivals().Retained(offset)
	if offset < log.LocalStartOffset() {
		if l.o.Remote == nil {
			return nil, true
		}
		newest, bytesAfter, known = l.o.Remote.Retained(log, topic, offset)
	}
	if !known {
		return nil, true
	}
	return lag.Retention{Time: c.RetentionTime, Bytes: c.RetentionBytes}.Expires(now, newest, bytesAfter, log.Arrivals().BytesPerSecond(now)), false
}

type examination struct {
	log    *storage.Log
	offset kafka.Offset
}

// examine reads what the logs have forgotten in a restart. Nobody waits for it.
func (l *Loop) examine() {
	stopped := func() bool { return l.ctx.Err() != nil }
	for l.await(l.toExamine, nil) {
		var waiting map[examination]bool
		l.locked(func() { waiting, l.examinations = l.examinations, map[examination]bool{} })
		// Data that is found after a high offset is unread for all lower ones too.
		for _, x := range slices.SortedFunc(maps.Keys(waiting), func(a, b examination) int { return cmp.Compare(b.offset, a.offset) }) {
			log, offset := x.log, x.offset
			if stopped() || stalled(log) {
				continue
			}
			if err := log.Arrivals().Examine(offset, stopped); err != nil {
				l.o.Log.Debug("could not examine a log for lag", "partition", log.Partition().String(), "error", err)
			}
		}
	}
}

func (l *Loop) transactionalIDs(producers []int64) map[int64]string {
	filter, _, err := txn.NewFilter(&kmsg.ListTransactionsRequest{ProducerIDFilters: producers, DurationFilterMillis: -1})
	if err != nil {
		return nil
	}
	led := l.o.Transactions.Led()
	results := make(chan kmsg.Response, len(led))
	for _, partition := range led {
		l.o.Transactions.Do(partition, func(s *txn.Shard, now time.Time, call coordinator.Call) coordinator.Result {
			return s.List(now, call, &filter)
		}, func(resp kmsg.Response, _ error) { results <- resp })
	}
	names := map[int64]string{}
	for _, resp := range collect(l.ctx, results) {
		if list, ok := resp.(*kmsg.ListTransactionsResponse); ok {
			for _, t := range list.TransactionStates {
				names[t.ProducerID] = t.TransactionalID
			}
		}
	}
	return names
}
