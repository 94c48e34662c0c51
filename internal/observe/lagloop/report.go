package lagloop

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api"
	"github.com/highwater/highwater/internal/insight/lag"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata/pair"
)

// report judges this broker's groups. visible is nil unless a client asks. Hidden things leave the
// facts before the judge sees them, so no sum and no sentence can show them.
func (l *Loop) report(ctx context.Context, q lag.Query, visible api.Visible) (r lag.Report) {
	names := setOf(q.Groups)
	groups, late := l.askShards(ctx, l.o.Groups.Led(), func(name string) bool {
		return (len(names) == 0 || names[name]) && (visible == nil || visible(kmsg.ACLResourceTypeGroup, name))
	}, nil)
	if !pair.Of(l.o.Image()).Role.Serves() {
		r.Incomplete = append(r.Incomplete, "This cluster serves no clients, so it has not loaded its groups. If it is a standby, ask the primary.")
	}
	if len(late) > 0 {
		r.Incomplete = append(r.Incomplete, fmt.Sprintf("Broker %d is still loading some groups, or is too busy.", l.o.ID))
	}
	if visible != nil {
		l.hide(groups, visible)
	}
	l.complete(ctx, groups)
	if visible != nil {
		l.nameTransactions(ctx, groups, visible)
		l.addOffline(&r, q, visible)
	}
	now := time.Now()
	for _, f := range groups {
		r.Groups = append(r.Groups, lag.Judge(now, f, q.WithPartitions))
	}
	r.Sort()
	return r
}

var topicWord = regexp.MustCompile(`[\w.-]+`)

func (l *Loop) hide(groups []*lag.Facts, visible api.Visible) {
	image, verdicts := l.o.Image(), map[string]bool{}
	hidden := func(topic string) bool {
		if _, known := verdicts[topic]; !known {
			verdicts[topic] = !visible(kmsg.ACLResourceTypeTopic, topic)
		}
		return verdicts[topic]
	}
	// Clients name topics and partitions in their reasons for joining.
	withoutTopic := func(word string) string {
		name := strings.TrimRight(word, ".")
		for _, topic := range []string{word, name, name[:max(strings.LastIndexByte(name, '-'), 0)]} {
			if image.Topic(topic) != nil && hidden(topic) {
				return "…"
			}
		}
		return word
	}
	for _, f := range groups {
		all := len(f.Positions)
		f.Positions = slices.DeleteFunc(f.Positions, func(p lag.Position) bool { return hidden(p.Topic) })
		f.Uncommitted = slices.DeleteFunc(f.Uncommitted, func(p lag.Position) bool { return hidden(p.Topic) })
		f.HasHiddenTopics = len(f.Positions) < all
		for i := range f.Events {
			f.Events[i].Reason = topicWord.ReplaceAllStringFunc(f.Events[i].Reason, withoutTopic)
		}
	}
}

// addOffline adds what can be said about groups that have no coordinator.
func (l *Loop) addOffline(r *lag.Report, q lag.Query, visible api.Visible) {
	t := l.o.Image().Topic(kafka.ConsumerOffsetsTopic)
	if t == nil {
		return
	}
	leaderless := func(partition int32) bool {
		p, ok := t.Partition(partition)
		return ok && p.Leader == kafka.NoBroker
	}
	for _, name := range q.Groups {
		if leaderless(l.o.Groups.Partition(name)) && visible(kmsg.ACLResourceTypeGroup, name) {
			r.Groups = append(r.Groups, lag.WithoutCoordinator(name))
		}
	}
	for partition := range int32(t.Len()) {
		if len(q.Groups) == 0 && leaderless(partition) {
			r.Incomplete = append(r.Incomplete, lag.CoordinatorOffline)
			return
		}
	}
}

func (l *Loop) nameTransactions(ctx context.Context, groups []*lag.Facts, visible api.Visible) {
	blocked, q := map[int64][]*lag.Position{}, new(lag.Question)
	for _, p := range positions(groups) {
		if p.Log != nil && p.Log.Transaction != nil && p.Log.Transaction.Age > time.Second {
			id := int64(p.Log.Transaction.Producer)
			blocked[id] = append(blocked[id], p)
			if len(blocked[id]) == 1 {
				q.Producers = append(q.Producers, id)
			}
		}
	}
	if len(blocked) == 0 {
		return
	}
	for _, c := range l.exchange(ctx, l.toAll(q)) {
		for id, name := range c.answer.TransactionalIDs {
			if visible(kmsg.ACLResourceTypeTransactionalId, name) {
				for _, p := range blocked[id] {
					p.TransactionalID = name
				}
			}
		}
	}
}
