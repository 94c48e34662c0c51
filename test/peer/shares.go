package peer

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/must"
)

// QuickShares are properties with which a share group's member gets its partitions at once.
var QuickShares = []string{"group.share.min.heartbeat.interval.ms=100", "group.share.heartbeat.interval.ms=100", "group.share.assignment.interval.ms=0"}

// Share joins a share group, accepts records up to the one with the value last, and leaves. It
// returns their values.
func (c *Cluster) Share(group, topic, last string) (values []string) {
	c.t.Helper()
	member := c.shortLivedClient(kgo.ShareGroup(group), kgo.ConsumeTopics(topic), kgo.FetchMaxWait(100*time.Millisecond))
	defer member.Close()
	ctx := c.Patient()
	for !slices.Contains(values, last) {
		fetches := member.PollFetches(ctx)
		if ctx.Err() != nil {
			c.t.Fatalf("share group %s has got %.20q, but not %q", group, values, last)
		}
		for _, r := range fetches.Records() {
			r.Ack(kgo.AckAccept)
			values = append(values, string(r.Value))
		}
	}
	must.Succeed(c.t, member.FlushAcks(ctx))
	return values
}

// ExpectShared checks the values that a share group gets next.
func (c *Cluster) ExpectShared(group, topic string, want ...string) {
	c.t.Helper()
	if got := c.Share(group, topic, want[len(want)-1]); !slices.Equal(got, want) {
		c.t.Errorf("share group %s gets %.20q, want %q", group, got, want)
	}
}

// BeginShared lets a new share group accept a topic's records from its start. Afterwards, the group
// has the default again, with which it would skip records if it lost its state.
func (c *Cluster) BeginShared(group, topic string, want ...string) {
	c.t.Helper()
	const key = "share.auto.offset.reset"
	c.Run("configs --alter --group "+group+" --add-config "+key+"=earliest", 0)
	c.Settle()
	c.ExpectShared(group, topic, want...)
	c.Run("configs --alter --group "+group+" --delete-config "+key, 0)
}
