//go:build integration

package standby

import (
	"bytes"
	"flag"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/test/peer"
)

var measure = flag.Duration("measure", 0, "how long each of TestLag's six rounds takes")

// far returns an address that leads to another with a round trip of 30 ms.
func far(t *testing.T, to string) string { return proxy(t, to, delay) }

// proxy returns an address that leads to another. It calls forward for each direction of a
// connection.
func proxy(t *testing.T, to string, forward func(from, to net.Conn)) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must.Succeed(t, err)
	t.Cleanup(func() { l.Close() })
	go func() {
		for in, err := l.Accept(); err == nil; in, err = l.Accept() {
			if out, err := net.Dial("tcp", to); err != nil {
				in.Close()
			} else {
				go forward(in, out)
				go forward(out, in)
			}
		}
	}()
	return l.Addr().String()
}

func delay(from, to net.Conn) {
	type chunk struct {
		due  <-chan time.Time
		data []byte
	}
	line, buf := make(chan chunk, 1000), make([]byte, 1<<18)
	defer close(line)
	go func() {
		defer to.Close()
		for c := range line {
			<-c.due
			_, _ = to.Write(c.data) // the other direction notices the end
		}
	}()
	for n, err := from.Read(buf); err == nil; n, err = from.Read(buf) {
		line <- chunk{time.After(15 * time.Millisecond), bytes.Clone(buf[:n])}
	}
}

func p99(all []time.Duration) time.Duration {
	slices.Sort(all)
	return all[len(all)*99/100]
}

// TestLag writes 10 MB/s, in turn with and without the standby. It reports the producer's latency,
// and the time until a record can be read on the standby. HIGHWATER_BINARY chooses another release.
func TestLag(t *testing.T) {
	if *measure == 0 {
		t.Skip("needs -measure")
	}
	a, b := newSite(t, 0, 1, peer.Options{}), newSite(t, 1, 1, peer.Options{})
	var link string
	for _, s := range []*site{b, a} {
		addr := freeAddr(t)
		link = far(t, addr)
		s.addLink("PLAINTEXT", addr, link)
	}
	start(a, b)
	a.Create("bulk", 6)
	a.Create("sample", 1)
	b.Run("standby follow --yes --source "+link, 0)
	var with, without, lags []time.Duration
	for range 3 {
		b.catchUp()
		reader := b.Client(kgo.ClientID("highwater-local"), kgo.ConsumeTopics("sample"), kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()))
		var reading sync.WaitGroup
		reading.Go(func() {
			for f := reader.PollFetches(t.Context()); f.Err() == nil; f = reader.PollFetches(t.Context()) {
				f.EachRecord(func(r *kgo.Record) { lags = append(lags, time.Since(r.Timestamp)) })
			}
		})
		with = append(with, a.writeSteadily()...)
		reader.Close()
		reading.Wait()
		b.Stop(b.Nodes...)
		without = append(without, a.writeSteadily()...)
		start(b)
	}
	b.catchUp()
	t.Logf("p99: the standby is %v behind; a write takes %v with it, and %v without", p99(lags), p99(with), p99(without))
}

func (s *site) writeSteadily() (latencies []time.Duration) {
	c := s.Client(kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(5*time.Millisecond))
	defer c.Close()
	value, began, tick := make([]byte, 10_000), time.Now(), time.Tick(time.Millisecond)
	for n := int64(0); n < measure.Milliseconds(); n++ {
		for time.Since(began).Milliseconds() < n {
			<-tick
		}
		r, sent := &kgo.Record{Topic: "bulk", Value: value}, time.Now()
		if n%50 == 0 {
			r.Topic = "sample"
		}
		c.Produce(s.t.Context(), r, func(_ *kgo.Record, err error) {
			latencies = append(latencies, time.Since(sent))
			if err != nil {
				s.t.Error(err)
			}
		})
	}
	must.Succeed(s.t, c.Flush(s.Patient()))
	return latencies
}
