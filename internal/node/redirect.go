package node

import (
	"context"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/ops/safety"
	"github.com/highwater/highwater/internal/security/auth"
	"github.com/highwater/highwater/internal/transport/rpc"
)

const (
	redirectQuiet = 100 * time.Millisecond
	redirectLimit = 300 * time.Millisecond
)

const (
	rollLinger = 1200 * time.Millisecond // more than Java's default retry.backoff.max.ms
	rollNotice = 10 * time.Minute        // how long an announcement is valid
)

// noticeRoll wraps the ApiVersions handler, and records when a restart was announced.
func (b *brokerSide) noticeRoll(versions rpc.Handler) rpc.Handler {
	return func(r *rpc.Request) *rpc.Pending {
		p := versions(r)
		if r.Conn.Software == safety.RollSoftware && b.mayRoll(r.Conn) {
			b.rollAnnounced.Store(new(time.Now()))
		}
		return p
	}
}

// mayRoll reports whether a client may alter the cluster, which a roll also needs for its
// elections.
func (b *brokerSide) mayRoll(client *rpc.Conn) bool {
	if strings.HasPrefix(client.Protocol, "SASL_") && client.Principal == rpc.Anonymous {
		return false // ApiVersions is allowed before the login
	}
	a := b.n.authorizer
	return !a.enabled || a.authorize(client, auth.Action{Operation: kmsg.ACLOperationAlter, Type: kmsg.ACLResourceTypeCluster, Name: auth.ClusterName})
}

// linger returns how long the broker keeps its connections open after its leaders have moved.
//
// Both a refusal and a closed connection make a Java producer refresh its metadata. If they are
// less than a second apart, it delays the second refresh. Near the end of that delay, it
// occasionally sends nothing for up to 200 ms. A rolling restart can afford to wait that second.
func (b *brokerSide) linger(now time.Time) time.Duration {
	wait := b.n.static.Millis("highwater.controlled.shutdown.linger.ms")
	if at := b.rollAnnounced.Load(); at != nil && now.Sub(*at) < rollNotice {
		return max(wait, rollLinger)
	}
	return wait
}

// redirectProducers keeps the listeners open for a moment after the leaders have moved, until no
// more Produce requests arrive. A refusal names the new leader (KIP-951). A producer that finds
// its connection closed instead needs up to a second to look for it.
func (b *brokerSide) redirectProducers(ctx context.Context) {
	others := false
	for broker := range b.n.Image().Brokers() {
		others = others || broker.ID != b.n.id && !broker.Fenced
	}
	if !others {
		return
	}
	wait := b.linger(time.Now())
	if wait > 0 {
		b.n.log.Info("keeping connections open before stopping", "linger", wait)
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
