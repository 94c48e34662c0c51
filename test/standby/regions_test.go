//go:build integration

package standby

import (
	"context"
	"io"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/test/peer"
)

// regions is a pair with applications. The link to each broker can fail on its own.
type regions struct {
	*load
	primary, standby *site
	links            map[*site][]*link
}

func newRegions(t *testing.T, o peer.Options) *regions {
	return newRegionsWith(t, o, func(s *site, n peer.Node, l *link) { s.addLinkTo(n, "PLAINTEXT", l.to, l.addr) })
}

// newRegionsWith lets listen configure each node's listeners.
func newRegionsWith(t *testing.T, o peer.Options, listen func(*site, peer.Node, *link)) *regions {
	o.Properties = append(o.Properties, fewPartitions...)
	r := &regions{load: newLoad(t), primary: newSite(t, 0, 2, o), standby: newSite(t, 1, 2, o), links: map[*site][]*link{}}
	for _, s := range []*site{r.primary, r.standby} {
		for _, n := range s.Nodes {
			l := newLink(t)
			listen(s, n, l)
			r.links[s] = append(r.links[s], l)
		}
	}
	start(r.primary, r.standby)
	r.standby.Await("standby follow --yes --source "+r.links[r.primary][0].addr, 0, "is the standby")
	return r
}

func (r *regions) servers() string { return strings.Join(alternate(r.primary, r.standby), ",") }

func (r *regions) switchOver() {
	r.standby.catchUp()
	r.standby.Run("standby switch --yes", 0, "is the primary")
	r.primary, r.standby = r.standby, r.primary
}

// losePrimary kills the primary while the standby is behind, and further behind one broker than
// behind the other. progress waits until the applications have written more.
func (r *regions) losePrimary(progress func()) {
	r.standby.catchUp()
	links := r.links[r.primary]
	for _, i := range rand.Perm(len(links)) {
		links[i].down.Store(true)
		progress()
	}
	r.primary.Kill(r.primary.Nodes...)
	for _, l := range links {
		l.down.Store(false)
	}
}

// promote returns the receipt.
func (r *regions) promote() string {
	r.standby.Await("standby promote --yes", 0, "is the primary")
	r.primary, r.standby = r.standby, r.primary
	return r.primary.Run("standby promote --yes", 0, "Receipt")
}

func (r *regions) progress() { r.awaitProgress() }

func (r *regions) rejoin() {
	start(r.standby)
	r.standby.Await("standby rejoin --yes", 0, "is the standby")
}

// repeat calls job with a client of both clusters, until its result is called or the test ends.
func (r *regions) repeat(job func(*kgo.Client), o ...kgo.Opt) (stop func()) {
	c := r.primary.Client(append(o, kgo.SeedBrokers(alternate(r.primary, r.standby)...), kgo.WithContext(r.t.Context()),
		kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }))...)
	ctx, cancel := context.WithCancel(r.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for ctx.Err() == nil {
			job(c)
		}
	})
	r.t.Cleanup(running.Wait)
	return func() { cancel(); running.Wait() }
}

// feed writes up to twenty records a second. It counts from 1.
func (r *regions) feed(topic string, record func(n int) *kgo.Record) (stop func()) {
	n, tick := 0, time.Tick(50*time.Millisecond)
	return r.repeat(func(c *kgo.Client) {
		<-tick
		n++
		c.ProduceSync(r.t.Context(), record(n)) // the log shows which records count
	}, kgo.DefaultProduceTopic(topic))
}

// watch makes awaitProgress wait for committed records in a topic.
func (r *regions) watch(topic string) {
	r.awaited = append(r.awaited, topic)
	r.repeat(func(c *kgo.Client) { r.consume(topic, c) }, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
}

// link is a proxy. While it is down, it closes each connection that has something to deliver.
type link struct {
	addr, to string
	down     atomic.Bool
}

func newLink(t *testing.T) *link {
	l := &link{to: freeAddr(t)}
	l.addr = proxy(t, l.to, func(from, to net.Conn) {
		defer to.Close()
		_, _ = io.Copy(whileUp{l, to}, from) // the other direction notices the end
	})
	return l
}

type whileUp struct {
	link *link
	to   io.Writer
}

func (w whileUp) Write(b []byte) (int, error) {
	if w.link.down.Load() {
		return 0, net.ErrClosed
	}
	return w.to.Write(b)
}
