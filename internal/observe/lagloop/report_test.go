package lagloop

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/coordinatortest"
	"github.com/highwater/highwater/internal/coordinator/group"
	"github.com/highwater/highwater/internal/insight/arrival"
	"github.com/highwater/highwater/internal/insight/lag"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/schema"
)

func TestReasonsNameNoHiddenTopic(t *testing.T) {
	delta := metadatatest.NewDelta(t)
	metadatatest.Replay(t, delta, metadatatest.Topic(1, "pay-roll"), metadatatest.Topic(2, "open"))
	image, _ := delta.Apply()
	l := &Loop{o: Options{Image: func() *metadata.Image { return image }}}
	f := &lag.Facts{Name: "open", Events: []lag.Event{{Reason: "{pay-roll=3, open=1}, lost [pay-roll-2] of pay-roll."}}}
	l.hide([]*lag.Facts{f}, func(_ kmsg.ACLResourceType, name string) bool { return name == "open" })
	if got := f.Events[0].Reason; got != "{…=3, open=1}, lost […] of …" {
		t.Error(got)
	}
}

// oneShard implements api.Shards.
type oneShard struct {
	*coordinatortest.Runner[*group.Shard]
}

func (oneShard) Partition(string) int32 { return 0 }
func (oneShard) Led() []int32           { return []int32{0} }

func (s oneShard) Do(_ int32, op func(*group.Shard, time.Time, coordinator.Call) coordinator.Result, done func(kmsg.Response, error)) {
	c := s.Runner.Do(op)
	done(c.Response, c.Err)
}

// withGroups returns a Loop without goroutines. Group i has committed offset i of t-0, whose only
// record is at offset 0.
func withGroups(t *testing.T, groups int, more ...schema.Record) (*Loop, oneShard) {
	conf, err := config.NewBroker(config.NewProperties(map[string]string{
		"process.roles": "controller", "node.id": "9", "listeners": "C://:9093", "controller.listener.names": "C", "controller.quorum.voters": "9@localhost:9093",
	}))
	if err != nil {
		t.Fatal(err)
	}
	delta := metadatatest.NewDelta(t)
	metadatatest.Replay(t, delta, append(more, metadatatest.Topic(1, "t"), metadatatest.Partition(1, 0, 1))...)
	image, _ := delta.Apply()
	l := New()
	shard := oneShard{coordinatortest.New(t, schema.LogGroup, image, func() *group.Shard {
		return group.New(group.Options{Config: func() *config.Broker { return conf }, Expiring: l.Expiring})
	})}
	for i := range groups {
		shard.Runner.Do(func(s *group.Shard, now time.Time, call coordinator.Call) coordinator.Result {
			return s.OffsetCommit(now, call, &kmsg.OffsetCommitRequest{Version: 9, Group: fmt.Sprint(i), Generation: -1, RetentionTimeMillis: -1,
				Topics: []kmsg.OffsetCommitRequestTopic{{Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: int64(i), Timestamp: -1}}}}})
		})
	}
	l.o = Options{ID: 9, Image: func() *metadata.Image { return image }, Groups: shard}
	l.o.Send = func(_ kafka.BrokerID, req kmsg.Request, _ time.Duration, done func(kmsg.Response, error)) {
		q, a, resp := lag.Question{}, lag.Answer{}, kmsg.NewPtrListGroupsResponse()
		calls.LagFacts.Field.GetJSON(&req.(*kmsg.ListGroupsRequest).UnknownTags, &q)
		for _, p := range q.Probes {
			a.Logs = append(a.Logs, &lag.Log{Backlog: arrival.Backlog{End: 1, Unread: p.Offset == 0}})
		}
		calls.LagFacts.Field.SetJSON(&resp.UnknownTags, a)
		done(resp, nil)
	}
	return l, shard
}

func TestHiddenGroupsAreNotExamined(t *testing.T) {
	const groups = 300
	l, _ := withGroups(t, groups)
	nothing := func(kmsg.ACLResourceType, string) bool { return false }
	if n := testing.AllocsPerRun(5, func() { l.report(t.Context(), lag.Query{}, nothing) }); n >= groups {
		t.Errorf("%v allocations", n)
	}
}

func TestStandbySaysWhyItHasNoGroups(t *testing.T) {
	l, _ := withGroups(t, 0, pair.State{Version: 1, Role: pair.Standby}.Record())
	if r := l.Sample(t.Context()); !strings.Contains(fmt.Sprint(r.Incomplete), "standby") {
		t.Errorf("%+v", r)
	}
}

func TestCommitExpiresBeforeItsRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, shard := withGroups(t, 2)
		var log strings.Builder
		l.o.Log = slog.New(slog.NewTextHandler(&log, nil))
		shard.Wait(167 * time.Hour)
		if g := l.Sample(t.Context()).Groups[0]; g.ExpiresIn == nil || *g.ExpiresIn != 3600 {
			t.Errorf("%+v", g)
		}
		shard.Wait(2 * time.Hour)
		for len(l.forClients) > 0 {
			(<-l.forClients)()
		}
		if got := log.String(); !strings.Contains(got, `unread records" group=0 partition=t-0 offset=0`) || strings.Contains(got, "group=1") {
			t.Errorf("logged %q", got)
		}
	})
}

func TestExpiryAfterAKnownLoss(t *testing.T) {
	f := &lag.Facts{Positions: []lag.Position{{Log: &lag.Log{Backlog: arrival.Backlog{Deleted: true, Doubtful: 1}}}}}
	if got := fmt.Sprint(expiryWarnings([]*lag.Facts{f})); !strings.Contains(got, "had unread records") {
		t.Error(got)
	}
}

func TestExpiryIsLoggedWhileClientsFillTheQueue(t *testing.T) {
	l, shard := withGroups(t, 1)
	var log strings.Builder
	l.o.Log = slog.New(slog.NewTextHandler(&log, nil))
	for range cap(l.forClients) {
		l.forClients <- func() {}
	}
	shard.Wait(169 * time.Hour)
	if got := log.String(); !strings.Contains(got, `everything" group=0 partition=t-0 offset=0`) {
		t.Errorf("logged %q", got)
	}
}
