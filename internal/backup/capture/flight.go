package capture

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client/describe"
)

// DefaultParallelism is a guess. Each fetch may hold responseBytes.
const DefaultParallelism = 8

// flight is the one Fetch that a broker is working on. It outlasts a round, so that no broker waits
// for a slower one.
type flight struct {
	broker  describe.Broker
	attempt *attempt
	sent    time.Time
	led     []*partition
	asked   map[*partition]question
	buffer  []byte // nil, or resp may point into it

	wait func()
	done atomic.Bool // after the results are set
	resp *kmsg.FetchResponse
	err  error
}

// launch sends a Fetch to the idle brokers that lead some partitions, to those first that have
// waited longest.
func (d *round) launch(due []*partition) {
	var ready []*flight
	for i, led := range d.byLeader(due) {
		busy := slices.ContainsFunc(d.flights, func(f *flight) bool { return f.broker == d.brokers[i] })
		if led != nil && !busy {
			ready = append(ready, &flight{broker: d.brokers[i], attempt: d.attempt, sent: d.began, led: led[:min(len(led), partitionsPerFetch)]})
		}
	}
	slices.SortStableFunc(ready, func(a, b *flight) int { return cmp.Compare(a.led[0].served, b.led[0].served) })
	for _, f := range ready[:min(len(ready), d.o.Parallelism-len(d.flights))] {
		f.asked = make(map[*partition]question, len(f.led))
		for _, p := range f.led {
			f.asked[p] = p.ask(d.copyToFetch(p))
		}
		req := d.request(f)
		from := d.sourceFor(f)
		f.wait = d.rt.Go(func() {
			f.resp, f.err = request[*kmsg.FetchResponse](from, f.broker.Address, req, requestTimeout)
			f.done.Store(true)
		})
		d.flights = append(d.flights, f)
	}
}

// sourceFor gives a flight a buffer, which fetch takes back. A new one for each response took 8 %
// of the time of a copy.
func (r *runner) sourceFor(f *flight) *source {
	const headers = 128 * partitionsPerFetch // a larger response gets a buffer of its own
	if r.o.RequestInto == nil {
		return &r.source
	}
	if n := len(r.buffers); n > 0 {
		f.buffer, r.buffers = r.buffers[n-1], r.buffers[:n-1]
	} else {
		f.buffer = make([]byte, responseBytes+headers)
	}
	return &source{net: bufferedNetwork{&r.o, f.buffer}}
}

type bufferedNetwork struct {
	o      *Options
	buffer []byte
}

func (n bufferedNetwork) Request(address string, req kmsg.Request, timeout time.Duration) (kmsg.Response, error) {
	return n.o.RequestInto(n.buffer, address, req, timeout)
}

// takeLanded waits for a response, and returns all that have come. It gives up after a while,
// because other brokers may have partitions that are due by then.
func (r *runner) takeLanded() (landed []*flight) {
	const firstLook, lastLook = 200 * time.Microsecond, shortestPause / 4
	onlyBroker := len(r.flights) == 1 && len(r.brokers) == 1
	isDone := func(f *flight) bool { return onlyBroker || f.done.Load() }
	for pause := firstLook; pause < lastLook && len(r.flights) > 0 && !slices.ContainsFunc(r.flights, isDone); pause += pause / 2 {
		r.rt.Sleep(pause)
	}
	var flying []*flight
	for _, f := range r.flights {
		if isDone(f) {
			f.wait()
			landed = append(landed, f)
		} else {
			flying = append(flying, f)
		}
	}
	r.flights = flying
	return landed
}

func (r *runner) awaitFlights() {
	for _, f := range r.flights {
		f.wait()
	}
	r.flights = nil
}

// isStale reports whether the run has moved on since it asked about a partition.
func (d *round) isStale(f *flight, p *partition) bool {
	q := f.asked[p]
	sameCopy := d.byID[p.id] == p && (q.copy == p.current || q.copy == p.next) && q.copy.end == q.end && q.copy.Stopped == ""
	sameSource := q.epoch == p.leader.Epoch && (q.proves || p.hasProved(q.copy))
	return f.attempt != d.attempt || !sameCopy || !sameSource
}
