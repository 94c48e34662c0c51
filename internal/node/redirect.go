package node

import (
	"context"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/maintenance/safety"
	"github.com/highwater/highwater/internal/security/auth"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// redirect keeps a stopping broker's connections open until its clients know the new leaders.
type redirect struct {
	*shared
	authorize api.Authorize // nil without an authorizer

	produced      atomic.Bool               // a Produce request has arrived since awaitQuiet last looked
	rollAnnounced atomic.Pointer[time.Time] // when `highwater roll` last announced a restart, or nil
	rollHeard     atomic.Pointer[time.Time] // when it last said that it is running, or nil
}

// observe wraps the handlers of the requests that decide how long a stop waits.
func (d *redirect) observe(routes []api.Route) []api.Route {
	for i, route := range routes {
		switch kmsg.Key(route.Key) {
		case kmsg.Produce:
			routes[i].Handle = func(r *rpc.Request) *rpc.Pending {
				if !d.produced.Load() { // all CPUs share the flag, so avoid writing it
					d.produced.Store(true)
				}
				return route.Handle(r)
			}
		case kmsg.ApiVersions:
			routes[i].Handle = func(r *rpc.Request) *rpc.Pending {
				p := route.Handle(r)
				if r.Conn.Software == extension.RollSoftware && d.mayRoll(r.Conn) {
					d.rollAnnounced.Store(new(time.Now()))
				}
				if r.Conn.Software == extension.RollingSoftware && d.mayRoll(r.Conn) {
					d.rollHeard.Store(new(time.Now()))
				}
				return p
			}
		}
	}
	return routes
}

// rolling reports whether a roll is running.
func (d *redirect) rolling() bool {
	at := d.rollHeard.Load()
	return at != nil && time.Since(*at) < 10*safety.RollHeartbeat
}

// mayRoll reports whether a client may alter the cluster, which a roll also needs for its
// elections.
func (d *redirect) mayRoll(client *rpc.Conn) bool {
	if strings.HasPrefix(client.Protocol, "SASL_") && client.Principal == rpc.Anonymous {
		return false // ApiVersions is allowed before the login
	}
	return d.authorize == nil || d.authorize(client, auth.Action{Operation: kmsg.ACLOperationAlter, Type: kmsg.ACLResourceTypeCluster, Name: auth.ClusterName})
}

// linger returns how long the broker keeps its connections open after its leaders have moved.
//
// Both a refusal and a closed connection make a Java producer refresh its metadata. If they are
// less than a second apart, it delays the second refresh. Near the end of that delay, it
// occasionally sends nothing for up to 200 ms. A rolling restart can afford to wait that second.
func (d *redirect) linger(now time.Time) time.Duration {
	wait := d.static.HighwaterControlledShutdownLinger()
	if at := d.rollAnnounced.Load(); at != nil && now.Sub(*at) < rollNotice {
		return max(wait, safety.RestartLinger)
	}
	return wait
}

// await keeps the listeners open for a moment after the leaders have moved, until no more Produce
// requests arrive. A refusal names the new leader (KIP-951). A producer that finds its connection
// closed instead needs up to a second to look for it.
func (d *redirect) await(ctx context.Context) error {
	others := false
	for broker := range d.Image().Brokers() {
		others = others || (broker.ID != d.id && !broker.Fenced)
	}
	if !others {
		return nil
	}
	wait := d.linger(time.Now())
	if wait > 0 {
		d.log.Info("keeping connections open before stopping", "linger", wait)
	}
	linger, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	d.awaitQuiet(ctx)
	<-linger.Done()
	return nil
}

// awaitQuiet waits until no more Produce requests arrive, at most for redirectLimit.
func (d *redirect) awaitQuiet(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, redirectLimit)
	defer cancel()
	for d.produced.Swap(false) {
		select {
		case <-ctx.Done():
			return
		case <-time.After(redirectQuiet):
		}
	}
}
