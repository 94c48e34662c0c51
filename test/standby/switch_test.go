//go:build integration

package standby

import (
	"bytes"
	"flag"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/test/peer"
)

var (
	switches   = flag.Int("switches", 2, "how many planned switches TestSwitches makes")
	promotions = flag.Int("promotions", 1, "how many promotions TestPromotions makes")
)

func newPair(t *testing.T, formatArgs ...string) (a, b *site) {
	o := peer.Options{FormatArgs: formatArgs, Properties: []string{"min.insync.replicas=2"}}
	a, b = newSite(t, 0, 3, o), newSite(t, 1, 3, o)
	start(a, b)
	b.Await("standby follow --yes --source "+a.Servers(), 0, "is the standby")
	return a, b
}

// watchWrites writes to each broker directly. Its result stops that, and returns the longest time
// in which none of them has accepted a record.
func watchWrites(a, b *site) func() time.Duration {
	c := a.Client(kgo.SeedBrokers(append(a.Addrs(), b.Addrs()...)...))
	meta, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("probe")}}}).RequestWith(a.Patient(), c)
	must.Succeed(a.t, err)
	var batch kmsg.RecordBatch
	must.Succeed(a.t, batch.ReadFrom(a.files("probe-0/*.log")))
	var running sync.WaitGroup
	var longest time.Duration
	var stop atomic.Bool
	running.Go(func() {
		last, at := time.Now(), 0
		for range time.Tick(10 * time.Millisecond) {
			req := &kmsg.ProduceRequest{Acks: -1, TimeoutMillis: 5000, Topics: []kmsg.ProduceRequestTopic{{
				Topic: "probe", TopicID: meta.Topics[0].TopicID, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch.AppendTo(nil)}},
			}}}
			resp, err := req.RequestWith(a.t.Context(), c.SeedBrokers()[at%6])
			longest = max(longest, time.Since(last))
			if err == nil && resp.Topics[0].Partitions[0].ErrorCode == 0 {
				last = time.Now()
			} else {
				at++
			}
			if stop.Load() || a.t.Context().Err() != nil {
				return
			}
		}
	})
	return func() time.Duration {
		stop.Store(true)
		running.Wait()
		c.Close()
		return longest
	}
}

// TestSwitches moves clients with their default timeouts back and forth.
func TestSwitches(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.Create("probe", 1)
	l := startLoad(a, b, false)
	must.Succeed(t, a.Client(kgo.DisableIdempotentWrite()).ProduceSync(a.Patient(), &kgo.Record{Topic: "probe"}).FirstErr())
	var pauses []time.Duration
	for i := range *switches {
		b.catchUp()
		pause := watchWrites(a, b)
		b.Run("standby switch --yes", 0, "is the primary")
		took := l.awaitProgress()
		a, b, pauses = b, a, append(pauses, pause())
		t.Logf("switch %d: writes were refused for %v; the last clients went on after %s", i+1, pauses[i].Round(time.Millisecond), took)
	}
	slices.Sort(pauses)
	t.Logf("writes were refused for %v (median), and at most for %v", pauses[len(pauses)/2], slices.Max(pauses))
	l.verify(a, func(string, string) bool { return false })
	read, errs, _ := l.seen()
	for _, name := range consumers {
		values := slices.DeleteFunc(slices.Sorted(slices.Values(read[name])), func(v string) bool { return strings.HasPrefix(v, "end") })
		// A slow switch sends Java's client to its bootstrap servers, and the classic consumer then
		// rebalances. It commits no position that it has yet to check with the new leader.
		mayRepeat := name == "java-classic" && l.hasRebalanced(name)
		if n := len(values) - len(slices.Compact(values)); n > 0 && !mayRepeat {
			t.Errorf("%s has read %d records twice", name, n)
		}
	}
	if errs != nil || a.files("*/*.diverged") != nil || b.files("*/*.diverged") != nil {
		t.Errorf("records were saved, or clients saw errors: %q", errs)
	}
}

// TestPromotions kills or suspends the primary while the standby is behind.
func TestPromotions(t *testing.T) {
	t.Parallel()
	runPromotions(t, *promotions)
}

func TestPromotionsWithOldTransactions(t *testing.T) {
	onlyInCampaign(t)
	runPromotions(t, 1, oldTransactions...)
}

func runPromotions(t *testing.T, promotions int, formatArgs ...string) {
	a, b := newPair(t, formatArgs...)
	l := startLoad(a, b, true)
	for i := range promotions {
		b.catchUp()
		b.Freeze(b.Nodes...)
		l.awaitProgress()
		dark := i%4 == 1 || i%4 == 2
		if dark {
			a.Freeze(a.Nodes...)
		} else {
			a.Kill(a.Nodes...)
		}
		b.Thaw(b.Nodes...)
		b.Await("standby promote --yes", 0, "Known loss", "lower bound")
		t.Logf("promotion %d, dark %v: the last clients went on after %s", i+1, dark, l.awaitProgress())
		if dark {
			a.Thaw(a.Nodes...)
		} else {
			start(a)
		}
		a.Await("standby rejoin --yes", 0, "is the standby", "Saved before a truncation")
		a, b = b, a
	}
	l.verify(a, func(producer, value string) bool {
		has := func(suffix string) bool {
			pattern := producer + "-*/*" + suffix
			return bytes.Contains(append(a.files(pattern), b.files(pattern)...), []byte(value))
		}
		mayBeAborted := strings.HasSuffix(producer, "transactional")
		return has(".diverged") || (mayBeAborted && has(".log"))
	})
}
