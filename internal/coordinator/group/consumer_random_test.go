package group

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/effort"
)

// TestConsumerRandom makes clients with either protocol perform random operations. After each step,
// the log should contain the whole state, and no partition should have two owners. At the end, the
// clients only send heartbeats, after which each partition should have an owner.
func TestConsumerRandom(t *testing.T) {
	for seed := range effort.Seeds[uint64](30) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			r := rand.New(rand.NewPCG(seed, 848))
			w := newWorld(t)
			if seed%3 == 1 {
				w.do([]string{"set", "group.consumer.assignment.interval.ms=1000"})
			}
			w.do([]string{"topics", "t:3", "u:4"})
			names := []string{"a", "b", "c", "d", "e"}
			var history []string
			defer func() {
				if t.Failed() {
					t.Logf("%s", strings.Join(history, "\n"))
				}
			}()
			step := func(words ...string) {
				history = append(history, strings.Join(words, " "))
				w.out.Reset()
				w.do(words)
				history = append(history, strings.Split(w.out.String(), "\n")[0])
				w.checkLog()
				w.checkOwners()
			}
			classic := func(name string) bool { return seed%2 == 0 && name >= "d" }
			for range 60 {
				name := names[r.IntN(len(names))]
				c := w.client(name)
				switch n := r.IntN(20); {
				case w.waiting[name] != nil:
				case classic(name):
					step([]string{"classic", "classic", "sync", "alive", "alive", "quit"}[r.IntN(6)], name)
				case n < 4:
					c.epoch, c.owned = 0, nil
					step("join", name, []string{"topics=t", "topics=t,u", "topics=u", "regex=t|u", "topics="}[r.IntN(5)])
				case n < 14:
					step([]string{"beat", "owns"}[n%2], name)
				case n == 14:
					step("beat", name, "topics="+[]string{"t", "t,u", "u,missing"}[r.IntN(3)])
				case n == 15:
					step("leave", name)
				case n == 16:
					step("restart")
					clear(w.waiting)
				case n == 17:
					step("topics", fmt.Sprintf("t:%d", min(w.sizes["t"]+1, 8)))
				case n == 18:
					step("beat", name, "assignor="+[]string{"range", "uniform"}[r.IntN(2)])
				default:
					step("wait", fmt.Sprintf("%ds", r.IntN(20)))
				}
			}
			g := w.run.Shard.consumerGroup("g")
			if g == nil || g.empty() {
				return
			}
			for range 12 {
				step("wait", "2s")
				for _, id := range g.memberIDs() {
					i := slices.IndexFunc(names, func(n string) bool { return w.client(n).id == id })
					if g.members[id] == nil || i < 0 {
						continue
					}
					if name := names[i]; classic(name) {
						step("classic", name)
						step("sync", name)
					} else {
						if w.client(name).epoch != g.members[id].MemberEpoch {
							step("join", name, "topics=t,u")
						}
						step("owns", name)
					}
				}
			}
			if g != w.run.Shard.consumerGroup("g") {
				return // it is a classic group now, or its members have timed out
			}
			if g.state() != "Stable" {
				w.out.Reset()
				w.do([]string{"describe"})
				t.Fatalf("the group does not settle:\n%s", w.out.String())
			}
			for name, n := range w.sizes {
				for p := range n {
					if id := w.run.Shard.image.Topic(name).ID; g.subscribed(name) && !g.owned(id, int32(p)) {
						t.Errorf("nobody owns %s-%d", name, p)
					}
				}
			}
		})
	}
}

// checkOwners fails if two members own the same partition.
func (w *world) checkOwners() {
	w.t.Helper()
	g := w.run.Shard.consumerGroup("g")
	if g == nil {
		return
	}
	owner := map[string]string{}
	for _, id := range g.memberIDs() {
		m := g.members[id]
		for _, t := range mergeOwned(m.AssignedPartitions, m.PartitionsPendingRevocation) {
			for _, p := range t.Partitions {
				key := fmt.Sprint(w.topicName(t.TopicID), p)
				if owner[key] != "" {
					w.t.Fatalf("both %s and %s own %s", owner[key], id, key)
				}
				owner[key] = id
			}
		}
	}
}

// BenchmarkConsumerGroup lets 1,000 members join a group and waits until it is stable.
func BenchmarkConsumerGroup(b *testing.B) {
	const members = 1000
	b.ReportAllocs()
	for b.Loop() {
		w := newWorld(b)
		w.configure("group.consumer.assignment.interval.ms=1000")
		w.setTopic("t", 2*members)
		beat := func(c *client, joins bool) {
			req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
			req.Version, req.Group, req.MemberID, req.MemberEpoch, req.Topics = 1, "g", c.id, c.epoch, append([]reportedTopic{}, c.owned...)
			req.RebalanceTimeoutMillis = -1
			if joins {
				req.RebalanceTimeoutMillis, req.SubscribedTopicNames = 60_000, []string{"t"}
			}
			if call := w.beat(c, req); call.Err != nil {
				b.Fatal(call.Err)
			} else {
				w.answer(c, call)
			}
		}
		for i := range members {
			beat(w.client(fmt.Sprint(i)), true)
			w.run.Wait(time.Millisecond)
		}
		rounds := 0
		for ; w.run.Shard.groups["g"].state() != "Stable"; rounds++ {
			for i := range members {
				beat(w.client(fmt.Sprint(i)), false)
			}
			w.run.Wait(time.Second)
		}
		b.ReportMetric(float64(rounds), "rounds")
	}
}
