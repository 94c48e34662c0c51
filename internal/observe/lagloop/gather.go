package lagloop

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"github.com/highwater/highwater/internal/api/calls"
	"iter"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/group"
	"github.com/highwater/highwater/internal/insight/activity"
	"github.com/highwater/highwater/internal/insight/lag"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
)

// perQuestion keeps a question with the longest names of topics below lag.MaxQuestionBytes.
const perQuestion = 5000

// askShards returns the results of group.Shard.LagFacts, and the shards that are not ready.
func (l *Loop) askShards(ctx context.Context, shards []int32, wanted func(string) bool, below lag.Starts) (groups []*lag.Facts, late map[int32]bool) {
	type result struct {
		shard  int32
		groups []*lag.Facts
		err    error
	}
	results := make(chan result, len(shards))
	for _, shard := range shards {
		var found []*lag.Facts
		l.o.Groups.Do(shard, func(s *group.Shard, now time.Time, call coordinator.Call) coordinator.Result {
			found = s.LagFacts(now, wanted, below)
			return coordinator.AnswerAtOnce(call, nil)
		}, func(_ kmsg.Response, err error) { results <- result{shard, found, err} })
	}
	late = setOf(shards)
	for _, r := range collect(ctx, results) {
		if r.err == nil || kerr.Code(r.err) == kerr.NotCoordinator.Code {
			groups = append(groups, r.groups...)
			delete(late, r.shard)
		}
	}
	return groups, late
}

func positions(groups []*lag.Facts) iter.Seq2[*lag.Facts, *lag.Position] {
	return func(yield func(*lag.Facts, *lag.Position) bool) {
		for _, f := range groups {
			for i := range f.Positions {
				if !yield(f, &f.Positions[i]) {
					return
				}
			}
		}
	}
}

// withUncommitted is like positions, and adds the partitions without a commit.
func withUncommitted(groups []*lag.Facts) iter.Seq2[*lag.Facts, *lag.Position] {
	return func(yield func(*lag.Facts, *lag.Position) bool) {
		for _, f := range groups {
			for _, list := range [][]lag.Position{f.Positions, f.Uncommitted} {
				for i := range list {
					if !yield(f, &list[i]) {
						return
					}
				}
			}
		}
	}
}

// complete adds the facts of the other brokers, and the losses. It returns the groups for which a
// leader that should have answered didn't.
func (l *Loop) complete(ctx context.Context, groups []*lag.Facts) (unanswered map[string]bool) {
	l.addShareStarts(ctx, groups)
	image, waiting := l.o.Image(), map[lag.Probe][]*lag.Position{}
	probes, clients := map[kafka.BrokerID][]lag.Probe{}, map[string]bool{}
	for f, p := range withUncommitted(groups) {
		leader := kafka.NoBroker
		if t := image.Topic(p.Topic); t != nil {
			if state, ok := t.Partition(p.Partition); ok {
				leader = state.Leader
			}
		}
		p.Leaderless = leader == kafka.NoBroker
		if p.Leaderless || p.LogError != "" {
			continue
		}
		x := lag.Probe{Topic: p.Topic, Partition: p.Partition, Offset: p.Offset, Since: p.IdleSince}
		if f.Type == "share" {
			x.ShareGroup = f.Name
		}
		waiting[x] = append(waiting[x], p)
		if len(waiting[x]) == 1 {
			probes[leader] = append(probes[leader], x)
		}
		if c := cmp.Or(p.Owner, f.NonMember); c != nil {
			clients[activity.Shorten(c.ID)] = true
		}
	}
	var calls []call
	for leader, all := range probes {
		for some := range slices.Chunk(all, perQuestion) {
			calls = append(calls, call{to: leader, question: &lag.Question{Probes: some}})
		}
	}
	for some := range slices.Chunk(slices.Collect(maps.Keys(clients)), perQuestion) {
		calls = append(calls, l.toAll(&lag.Question{Clients: some})...) // they may read from followers
	}
	calls = l.exchange(ctx, calls)
	failed := addLogs(calls, waiting)
	unanswered = map[string]bool{}
	for f, p := range withUncommitted(groups) {
		if failed[p] {
			unanswered[f.Name] = true
		}
	}
	for _, f := range groups {
		f.PlaceUncommitted()
	}
	addFetches(calls, groups)
	l.reviewLosses(groups)
	return unanswered
}

// addLogs returns the positions for which another attempt may get an answer.
func addLogs(calls []call, waiting map[lag.Probe][]*lag.Position) (failed map[*lag.Position]bool) {
	failed = map[*lag.Position]bool{}
	for _, c := range calls {
		why := fmt.Sprintf("broker %d %v", c.to, cmp.Or(c.err, errNotLeader))
		for i, x := range c.question.Probes {
			for _, p := range waiting[x] {
				if i >= len(c.answer.Logs) || c.answer.Logs[i] == nil {
					p.LogError, failed[p] = why, c.err == nil || c.err == errSilent
				} else {
					p.Log = c.answer.Logs[i]
					if x.ShareGroup != "" {
						p.Progress = *cmp.Or(p.Log.Progress, &lag.Progress{UnchangedFor: p.Log.Age})
					}
				}
			}
		}
	}
	return failed
}

func addFetches(calls []call, groups []*lag.Facts) {
	fetching, throttled := map[lag.Reader]bool{}, map[lag.Reader]bool{}
	for _, c := range calls {
		maps.Copy(fetching, setOf(c.answer.Fetching))
		maps.Copy(throttled, setOf(c.answer.Throttled))
	}
	for f, p := range positions(groups) {
		if c := cmp.Or(p.Owner, f.NonMember); c != nil {
			host, _ := netip.ParseAddr(c.Host) // one that isn't valid matches nothing
			r := lag.Reader{Topic: p.Topic, ClientID: activity.Shorten(c.ID), Host: host.Unmap()}
			p.RecentlyFetched, p.Throttled = fetching[r] || throttled[r], throttled[r]
		}
	}
}

// addShareStarts sets the offsets of share groups. A partition without one counts as uncommitted.
func (l *Loop) addShareStarts(ctx context.Context, groups []*lag.Facts) {
	type result struct {
		group *lag.Facts
		*kmsg.ReadShareGroupStateSummaryResponse
	}
	type key struct {
		group     *lag.Facts
		topic     kafka.TopicID
		partition int32
	}
	groups = slices.DeleteFunc(slices.Clone(groups), func(f *lag.Facts) bool { return f.Type != "share" || len(f.Positions) == 0 })
	image, results, asked := l.o.Image(), make(chan result, len(groups)), map[key]*lag.Position{}
	for _, f := range groups {
		req := &kmsg.ReadShareGroupStateSummaryRequest{GroupID: f.Name}
		for i := range f.Positions {
			p := &f.Positions[i]
			p.Offset, p.LogError = kafka.NoOffset, "its share coordinator doesn't answer"
			if t := image.Topic(p.Topic); t != nil {
				asked[key{f, t.ID, p.Partition}] = p
				req.Topics = append(req.Topics, kmsg.ReadShareGroupStateSummaryRequestTopic{
					TopicID: t.ID, Partitions: []kmsg.ReadShareGroupStateSummaryRequestTopicPartition{{Partition: p.Partition}},
				})
			}
		}
		l.o.ShareStarts(req, func(resp *kmsg.ReadShareGroupStateSummaryResponse) { results <- result{f, resp} })
	}
	for _, r := range collect(ctx, results) {
		for _, t := range r.Topics {
			for _, x := range t.Partitions {
				if p := asked[key{r.group, t.TopicID, x.Partition}]; p != nil && x.ErrorCode == 0 {
					p.Offset, p.LogError = x.StartOffset, ""
					extension.FirstUnfinished.GetJSON(&x.UnknownTags, &p.Offset)
					p.DeliveryCompleteCount = max(int64(x.DeliveryCompleteCount)-(p.Offset-x.StartOffset), 0)
					extension.MovedBack.GetJSON(&x.UnknownTags, &p.MovedBack)
				}
			}
		}
		unstarted := func(p lag.Position) bool { return p.Offset < 0 && p.LogError == "" }
		for _, p := range r.group.Positions {
			if unstarted(p) {
				r.group.Uncommitted = append(r.group.Uncommitted, p)
			}
		}
		r.group.Positions = slices.DeleteFunc(r.group.Positions, unstarted)
	}
}

// call is a question to a broker, and its outcome.
type call struct {
	to       kafka.BrokerID
	question *lag.Question
	answer   lag.Answer
	err      error
}

// These continue the words "broker 2".
var (
	errSilent    = errors.New("doesn't answer")
	errForeign   = fmt.Errorf("can't answer, because %w", extension.ErrUnsupported)
	errDenied    = errors.New("denies ClusterAction to the coordinator")
	errNotLeader = errors.New("isn't ready to lead it")
)

func (l *Loop) toAll(q *lag.Question) (calls []call) {
	for b := range l.o.Image().Brokers() {
		if !b.Fenced {
			calls = append(calls, call{to: b.ID, question: q})
		}
	}
	return calls
}

// exchange makes all calls at once, and returns them with their outcomes.
func (l *Loop) exchange(ctx context.Context, all []call) []call {
	type result struct {
		index  int
		answer *lag.Answer
		err    error
	}
	results := make(chan result, len(all))
	for i, c := range all {
		all[i].err = errSilent
		done := func(a *lag.Answer, err error) { results <- result{i, a, err} }
		if c.to == l.o.ID {
			l.AnswerBroker(c.question, done)
		} else {
			l.o.Send(c.to, calls.LagFacts.Request(c.question), stepWait, func(r kmsg.Response, err error) { done(calls.LagFacts.Answer(r, err)) })
		}
	}
	for _, r := range collect(ctx, results) {
		switch c := &all[r.index]; {
		case r.err == nil:
			c.answer, c.err = *r.answer, nil
		case errors.Is(r.err, extension.ErrUnsupported):
			c.err = errForeign
		case errors.Is(r.err, calls.ErrDenied):
			c.err = errDenied
		}
	}
	return all
}
