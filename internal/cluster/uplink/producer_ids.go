package uplink

import (
	"errors"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// producerIDs hands out IDs from blocks of 1000, which the controller allocates to this broker. The
// next block is fetched when a tenth of the current one is left, so callers normally don't have to
// wait for it.
type producerIDs struct {
	uplink *Uplink

	mu       sync.Mutex
	next     kafka.ProducerID
	end      kafka.ProducerID // exclusive
	later    [2]kafka.ProducerID
	floor    kafka.ProducerID // blocks below it are discarded
	fetching bool
	waiting  []func(kafka.ProducerID, error)
}

// errNoBlock indicates that a response contains no IDs. It is an error because immediate retries
// could continue forever.
var errNoBlock = errors.New("the controller's response contains no producer IDs")

// prefetchBelow is the number of remaining IDs at which the next block is fetched (Kafka: a tenth
// of a block).
const prefetchBelow = 100

// ProducerID calls done with an unused producer ID, either immediately or after the controller has
// responded. If no IDs are available in time, done receives COORDINATOR_LOAD_IN_PROGRESS, which
// clients retry.
func (u *Uplink) ProducerID(done func(kafka.ProducerID, error)) {
	p := &u.producerIDs
	p.mu.Lock()
	if p.next == p.end || p.next < p.floor {
		p.next, p.end, p.later = p.later[0], p.later[1], [2]kafka.ProducerID{}
	}
	if p.next < p.floor {
		p.next = p.end
	}
	if p.next < p.end {
		id := p.next
		p.next++
		fetch := p.wantLocked()
		p.mu.Unlock()
		if fetch {
			p.fetch()
		}
		done(id, nil)
		return
	}
	p.waiting = append(p.waiting, done)
	fetch := p.wantLocked()
	p.mu.Unlock()
	if fetch {
		p.fetch()
	}
}

// wantLocked reports whether the next block must be fetched. If so, the caller must call fetch
// after releasing the lock.
func (p *producerIDs) wantLocked() bool {
	if p.fetching || p.later[1] > 0 || p.end-p.next > prefetchBelow {
		return false
	}
	p.fetching = true
	return true
}

func (p *producerIDs) fetch() {
	u := p.uplink
	req := kmsg.NewPtrAllocateProducerIDsRequest()
	_, epoch := u.State()
	req.BrokerID, req.BrokerEpoch = u.opts.Registration.BrokerID, int64(epoch)
	u.Ask(req, time.Now().Add(u.opts.RequestTimeout), p.fetched)
}

func (p *producerIDs) fetched(m kmsg.Response, err error) {
	if err == nil {
		resp, ok := m.(*kmsg.AllocateProducerIDsResponse)
		switch {
		case !ok:
			err = errNoBlock
		case resp.ErrorCode != 0:
			err = kerr.ForCode(resp.ErrorCode)
		case resp.ProducerIDStart < 0 || resp.ProducerIDLen <= 0:
			err = errNoBlock
		default:
			p.mu.Lock()
			p.later = [2]kafka.ProducerID{resp.ProducerIDStart, resp.ProducerIDStart + int64(resp.ProducerIDLen)}
			p.mu.Unlock()
		}
	}
	p.mu.Lock()
	p.fetching = false
	waiting := p.waiting
	p.waiting = nil
	p.mu.Unlock()
	for _, done := range waiting {
		if err != nil {
			done(kafka.NoProducerID, kerr.CoordinatorLoadInProgress.With("could not get producer IDs from the controller: %v", err))
			continue
		}
		p.uplink.ProducerID(done)
	}
}

// DiscardProducerIDs gives up the blocks below an ID, also those that are still on their way.
func (u *Uplink) DiscardProducerIDs(below kafka.ProducerID) {
	u.producerIDs.mu.Lock()
	defer u.producerIDs.mu.Unlock()
	u.producerIDs.floor = below
}
