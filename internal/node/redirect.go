package node

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	redirectQuiet = 100 * time.Millisecond
	redirectLimit = 300 * time.Millisecond
)

// redirectProducers keeps the listeners open for a moment after the leaders have moved, until no
// more Produce requests arrive. A refusal names the new leader (KIP-951). A producer that finds
// its connection closed instead needs up to a second to look for it.
func (b *brokerSide) redirectProducers(ctx context.Context) {
	others := false
	for broker := range b.n.Image().Brokers() {
		others = others || broker.ID != b.n.id && !broker.Fenced
	}
	ctx, cancel := context.WithTimeout(ctx, redirectLimit)
	defer cancel()
	for seen := int64(0); others && b.produceRequests() != seen; {
		seen = b.produceRequests()
		select {
		case <-ctx.Done():
			return
		case <-time.After(redirectQuiet):
		}
	}
}

// produceRequests returns the number of Produce requests since the start.
func (b *brokerSide) produceRequests() (n int64) {
	for _, e := range b.n.static.Listeners {
		if m := b.n.server.Metrics(e.Listener); m != nil {
			n += m.Requests[kmsg.Produce].Load()
		}
	}
	return n
}
