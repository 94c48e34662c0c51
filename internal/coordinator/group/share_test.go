package group

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/coordinatortest"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/metadata/undelete"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/testkit/effort"
)

// shareBeat sends a heartbeat to group g, and returns the request for the share coordinators.
func (w *topicWorld) shareBeat(member string, epoch int32, topics ...string) (c *coordinatortest.Call, next *kmsg.InitializeShareGroupStateRequest) {
	c = w.Do(func(s *Shard, now time.Time, call coordinator.Call) (out coordinator.Result) {
		out, next = s.ShareGroupHeartbeat(now, call, Client{}, &kmsg.ShareGroupHeartbeatRequest{GroupID: "g", MemberID: member, MemberEpoch: epoch, SubscribedTopicNames: topics})
		return out
	})
	return c, next
}

// initialized answers a request in the place of the share coordinators.
func (w *topicWorld) initialized(req *kmsg.InitializeShareGroupStateRequest, err error) {
	resp := new(kmsg.InitializeShareGroupStateResponse)
	for _, t := range req.Topics {
		x := kmsg.InitializeShareGroupStateResponseTopic{TopicID: t.TopicID}
		for _, p := range t.Partitions {
			x.Partitions = append(x.Partitions, kmsg.InitializeShareGroupStateResponseTopicPartition{Partition: p.Partition, ErrorCode: kerr.Code(err)})
		}
		resp.Topics = append(resp.Topics, x)
	}
	w.Do(func(s *Shard, _ time.Time, call coordinator.Call) coordinator.Result {
		return s.ShareStateInitialized(call, "g", resp, false)
	})
}

func TestShareInitialization(t *testing.T) {
	w := newTopicWorld(t, "group.share.assignment.interval.ms=0")
	f := func(want string) *kmsg.InitializeShareGroupStateRequest {
		t.Helper()
		c, next := w.shareBeat("m", 0, "a")
		var got []string
		for _, x := range c.Response.(*kmsg.ShareGroupHeartbeatResponse).Assignment.TopicPartitions {
			got = append(got, fmt.Sprint("reads ", x.Partitions))
		}
		if next != nil {
			for _, p := range next.Topics[0].Partitions {
				got = append(got, fmt.Sprint("starts ", p.Partition, " at ", p.StartOffset))
			}
		}
		if strings.Join(got, ", ") != want {
			t.Fatalf("got %q, want %s", got, want)
		}
		return next
	}
	w.grow("a")
	w.initialized(f("starts 0 at -1"), kerr.CoordinatorNotAvailable)
	f("starts 0 at -1") // never answered
	f("")
	w.compactAndRestart()
	f("")
	w.Wait(30 * time.Second)
	w.initialized(f("starts 0 at -1"), nil)
	w.grow("a")
	w.initialized(f("reads [0], starts 1 at 0"), nil)
	f("reads [0 1]")
	w.drop("a")
	w.grow("a")
	f("starts 0 at -1")

	w.Wait(30 * 24 * time.Hour)
	if g, err := w.Shard.shareGroup("g"); err != nil || !g.empty() || len(g.stored) != 1 {
		t.Errorf("the group should be empty and keep the new topic: %+v, %v", g, err)
	}
}

// TestRandomShareGroup checks that a partition is never initialized again once members read it,
// which would reset their progress, and that in the end each partition has a reader.
func TestRandomShareGroup(t *testing.T) {
	for seed := range effort.Seeds[uint64](40) {
		w, r := newTopicWorld(t), rand.New(rand.NewPCG(seed, 1))
		topics, read := []string{"a", "b", "c"}, map[string]bool{}
		beat := func(member string, topics []string, err error) (has []string) {
			c, next := w.shareBeat(member, 0, topics...)
			for _, x := range c.Response.(*kmsg.ShareGroupHeartbeatResponse).Assignment.TopicPartitions {
				for _, p := range x.Partitions {
					has, read[fmt.Sprint(x.TopicID, p)] = append(has, fmt.Sprint(x.TopicID, p)), true
				}
			}
			if next == nil {
				return has
			}
			for _, x := range next.Topics {
				for _, p := range x.Partitions {
					if read[fmt.Sprint(x.TopicID, p.Partition)] {
						t.Fatalf("seed %d: %v is initialized while it is read", seed, x)
					}
				}
			}
			if err != kerr.RequestTimedOut {
				w.initialized(next, err)
			}
			return has
		}
		for range 200 {
			switch member, i := strconv.Itoa(r.IntN(4)), r.IntN(3); r.IntN(15) {
			case 0, 1:
				w.grow(topics[i])
			case 2:
				w.drop(topics[i])
			case 3:
				w.shareBeat(member, epochLeaves)
			case 4:
				w.compactAndRestart()
			case 5, 6:
				w.Wait(time.Duration(r.IntN(30)) * time.Second)
			default:
				beat(member, topics[i:], []error{nil, kerr.NotCoordinator, kerr.RequestTimedOut}[r.IntN(3)])
			}
		}
		var has []string
		for range 8 {
			w.Wait(10 * time.Second)
			has = distinct(append(beat("0", topics, nil), beat("1", topics[1:], nil)...))
		}
		if n := w.Shard.partitionCount; len(has) != int(n("a")+n("b")+n("c")) {
			t.Fatalf("seed %d: the members only read %v", seed, has)
		}
	}
}

// Every deletion changes the entries of the kept topics, and every shard sees that. So a shard must
// not decode all entries.
func TestShareStateOfKeptTopics(t *testing.T) {
	w := newTopicWorld(t)
	w.grow("a")
	_, req := w.shareBeat("m", 0, "a")
	w.initialized(req, nil)
	wantTopics := func(want int) {
		t.Helper()
		if g, err := w.Shard.shareGroup("g"); err != nil || len(g.stored) != want {
			t.Fatalf("want %d topics: %+v, %v", want, g, err)
		}
	}
	entry := undelete.Topic{ID: w.Shard.image.Topic("a").ID, Name: "a"}
	records := []schema.Record{entry.Record(), &schema.RemoveTopicRecord{TopicID: entry.ID}}
	const others = 1000
	for i := range others {
		records = append(records, undelete.Topic{ID: metadatatest.TopicID(100 + i)}.Record())
	}
	w.change(records...)
	wantTopics(1)

	d := metadata.NewDelta(w.Shard.image)
	metadatatest.Replay(t, d, entry.Record())
	image, changes := d.Apply()
	w.SetImage(image, changes)
	if n := testing.AllocsPerRun(1, func() { w.Shard.forgetSharedTopics(image, changes) }); n >= others {
		t.Errorf("%v allocations with %d kept topics", n, others)
	}
	wantTopics(1)

	w.change(entry.Erase(image)[0])
	wantTopics(0)
}
