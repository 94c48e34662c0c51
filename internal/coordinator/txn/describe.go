package txn

import (
	"maps"
	"regexp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/schema"
)

// ids returns all transactional ids in order.
func (s *Shard) ids() []string { return slices.Sorted(maps.Keys(s.byID)) }

// Describe returns the committed state of a transactional id. The response is a
// *kmsg.DescribeTransactionsResponse that only contains this state.
func (s *Shard) Describe(call coordinator.Call, id string) coordinator.Result {
	t, v := s.byID[id], s.committed(id)
	if t == nil || v == nil {
		return coordinator.RefuseAtOnce(call, kerr.TransactionalIDNotFound)
	}
	state := State(v.TransactionStatus)
	// Partitions are no longer part of the transaction once their marker has been written. A record
	// only follows the decision after all of them.
	marked := func(p kafka.TopicPartition) bool {
		return state.preparing() && (v != t.value || (t.unmarked != nil && !t.unmarked[p]))
	}
	d := kmsg.NewDescribeTransactionsResponseTransactionState()
	d.TransactionalID, d.State, d.ProducerID, d.ProducerEpoch = id, state.String(), v.ProducerID, v.ProducerEpoch
	d.TimeoutMillis, d.StartTimestamp = v.TransactionTimeoutMs, v.TransactionStartTimestampMs
	for _, in := range v.TransactionPartitions {
		dt := kmsg.NewDescribeTransactionsResponseTransactionStateTopic()
		dt.Topic = in.Topic
		for _, p := range in.PartitionIDs {
			if !marked(kafka.TopicPartition{Topic: in.Topic, Partition: p}) {
				dt.Partitions = append(dt.Partitions, p)
			}
		}
		if len(dt.Partitions) > 0 {
			d.Topics = append(d.Topics, dt)
		}
	}
	resp := kmsg.NewPtrDescribeTransactionsResponse()
	resp.TransactionStates = []kmsg.DescribeTransactionsResponseTransactionState{d}
	return coordinator.AnswerAtOnce(call, resp)
}

// Filter selects transactional ids. A Filter with only a negative MinDuration selects all of them.
type Filter struct {
	ProducerIDs []kafka.ProducerID // in ascending order
	States      []State
	// OnlyStates enables the filter in States, even if States is empty.
	OnlyStates bool
	// MinDuration is the minimum time for which a transaction must have been open. A negative value
	// selects all.
	MinDuration time.Duration
	Pattern     *regexp.Regexp // must match the whole transactional id; may be nil
}

// NewFilter returns the filter of a ListTransactions request, and the names in it that aren't valid
// states.
func NewFilter(req *kmsg.ListTransactionsRequest) (f Filter, unknown []string, err error) {
	f = Filter{ProducerIDs: slices.Sorted(slices.Values(req.ProducerIDFilters)), OnlyStates: len(req.StateFilters) > 0, MinDuration: -1}
	if d := req.DurationFilterMillis; d >= 0 {
		f.MinDuration = duration.Millis(d)
	}
	seen := map[string]bool{}
	for _, name := range req.StateFilters {
		if seen[name] {
			continue
		}
		seen[name] = true
		if i := slices.Index(stateNames[:], name); i >= 0 {
			f.States = append(f.States, State(i))
		} else {
			unknown = append(unknown, name)
		}
	}
	if p := req.TransactionalIDPattern; p != nil && *p != "" {
		if _, err = regexp.Compile(*p); err != nil {
			return f, unknown, kerr.InvalidRegularExpression.With("Transaction ID pattern `%s` is not a valid regular expression: %v.", *p, err)
		}
		f.Pattern, err = regexp.Compile(`\A(?:` + *p + `)\z`)
	}
	return f, unknown, err
}

func (f *Filter) matches(now time.Time, id string, v *schema.TransactionLogValue) bool {
	_, named := slices.BinarySearch(f.ProducerIDs, v.ProducerID)
	return (len(f.ProducerIDs) == 0 || named) &&
		(!f.OnlyStates || slices.Contains(f.States, State(v.TransactionStatus))) &&
		(f.MinDuration < 0 || now.UnixMilli()-v.TransactionStartTimestampMs > f.MinDuration.Milliseconds()) &&
		(f.Pattern == nil || f.Pattern.MatchString(id))
}

// List returns the transactional ids matching the filter, in a *kmsg.ListTransactionsResponse.
func (s *Shard) List(now time.Time, call coordinator.Call, f *Filter) coordinator.Result {
	resp := kmsg.NewPtrListTransactionsResponse()
	for _, id := range s.ids() {
		if v := s.committed(id); v != nil && f.matches(now, id, v) {
			l := kmsg.NewListTransactionsResponseTransactionState()
			l.TransactionalID, l.ProducerID, l.TransactionState = id, v.ProducerID, State(v.TransactionStatus).String()
			resp.TransactionStates = append(resp.TransactionStates, l)
		}
	}
	return coordinator.AnswerAtOnce(call, resp)
}

// Stats is the committed state of a shard, for metrics.
type Stats struct {
	IDs    [CompleteAbort + 1]int64 // by state
	Oldest time.Time                // the earliest start of a transaction that is not complete, if any
}

// Stats returns the committed state.
func (s *Shard) Stats() (stats Stats) {
	for id := range s.byID { // in any order because the results are sums and a minimum
		v := s.committed(id)
		if v == nil || v.TransactionStatus < 0 || int(v.TransactionStatus) >= len(stats.IDs) {
			continue
		}
		state, start := State(v.TransactionStatus), time.UnixMilli(v.TransactionStartTimestampMs)
		stats.IDs[state]++
		if (state == Ongoing || state.preparing()) && v.TransactionStartTimestampMs > 0 && (stats.Oldest.IsZero() || start.Before(stats.Oldest)) {
			stats.Oldest = start
		}
	}
	return stats
}

// sweepLater sets the timer that removes expired transactional ids.
func (s *Shard) sweepLater(now time.Time) {
	every := s.opts.Config().TransactionRemoveExpiredTransactionCleanupInterval()
	s.timers.Set(timerKey{kind: sweepTimer}, now.Add(every), s.sweep)
}

func (s *Shard) sweep(now time.Time) coordinator.Result {
	s.sweepLater(now)
	oldest := now.Add(-s.opts.Config().TransactionalIDExpiration()).UnixMilli()
	var expired []string
	for id, t := range s.byID { // any order
		v := t.value
		switch State(v.TransactionStatus) {
		case Empty, CompleteCommit, CompleteAbort:
			if v.TransactionLastUpdateTimestampMs <= oldest {
				expired = append(expired, id)
			}
		}
	}
	slices.Sort(expired)
	r := coordinator.Result{Write: coordinator.Split{}}
	for _, id := range expired {
		r.Records = append(r.Records, coordinator.Record{Key: &schema.TransactionLogKey{TransactionalID: id}})
	}
	return r
}
