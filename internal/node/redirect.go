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
//
// The operator can ask for a longer time. Both the refusal and the closed connection make a Java
// producer refresh its metadata. If they are less than a second apart, it delays the second
// refresh. Near the end of that delay, it occasionally sends nothing for up to 200 ms.
func (b *brokerSide) redirectProducers(ctx context.Context) {
	others := false
	for broker := range b.n.Image().Brokers() {
		others = others || broker.ID != b.n.id && !broker.Fenced
	}
	if !others {
		return
	}
	const key = "highwater.controlled.shutdown.linger.ms"
	wait := b.n.static.Millis(key)
	if wait > 0 {
		b.n.log.Info("keeping connections open before stopping", key, wait.Milliseconds())
	}
	linger, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	b.awaitQuietProducers(ctx)
	<-linger.Done()
}

// awaitQuietProducers waits until no more Produce requests arrive, at most for redirectLimit.
func (b *brokerSide) awaitQuietProducers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, redirectLimit)
	defer cancel()
	for seen := int64(0); b.produceRequests() != seen; {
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
