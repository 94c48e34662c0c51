package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/lifecycle"
	"github.com/highwater/highwater/internal/cluster/uplink"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/ops/logging"
	"github.com/highwater/highwater/internal/partition/storage"
)

// register sends this broker's registration until the controller accepts it and then waits until
// this node has read the metadata up to the registration.
func (b *brokerSide) register(ctx context.Context) error {
	c := b.n.static
	previous := kafka.BrokerEpoch(-1)
	for i, d := range b.n.dirs {
		clean, epoch := d.Clean()
		if !clean || i > 0 && epoch != previous {
			previous = -1
			break
		}
		previous = epoch
	}
	var dirs []*storage.Dir
	for _, d := range b.n.brokerDirs() {
		dirs = append(dirs, d.Dir)
	}
	if previous >= 0 && storage.LacksLogs(dirs) {
		previous = -1 // otherwise the new, empty replica would remain an eligible leader
	}
	req := kmsg.NewPtrBrokerRegistrationRequest()
	req.BrokerID, req.ClusterID, req.IncarnationID = int32(b.n.id), b.n.identity.clusterID, randomUUID()
	if b.n.control != nil {
		// The shared incarnation lets the controller recognize the broker in its own process.
		req.IncarnationID = b.n.control.registration.request.IncarnationID
	}
	req.PreviousBrokerEpoch = int64(previous)
	if rack := c.Value("broker.rack"); !rack.Null && rack.Str != "" {
		req.Rack = &rack.Str
	}
	for _, e := range c.AdvertisedBroker {
		l := kmsg.NewBrokerRegistrationRequestListener()
		l.Name, l.Host, l.Port, l.SecurityProtocol = e.Listener, b.n.advertisedHost(e), b.n.boundPort(e), protocolNumbers[e.Protocol]
		req.Listeners = append(req.Listeners, l)
	}
	for _, f := range supportedFeatures(c.Bool("unstable.feature.versions.enable")) {
		rf := kmsg.NewBrokerRegistrationRequestFeature()
		rf.Name, rf.MinSupportedVersion, rf.MaxSupportedVersion = f.Name, f.Min, f.Max
		req.Features = append(req.Features, rf)
	}
	for _, path := range c.LogDirs {
		if id := b.n.identity.dirs[path]; !id.IsZero() {
			req.LogDirs = append(req.LogDirs, id)
		}
	}
	u := uplink.New(uplink.Options{
		Registration: req,
		Lifecycle: lifecycle.Options{
			HeartbeatInterval:   c.Millis("broker.heartbeat.interval.ms"),
			SessionTimeout:      c.Millis("broker.session.timeout.ms"),
			RegistrationTimeout: c.Millis("initial.broker.registration.timeout.ms"),
			DirFailureTimeout:   c.Millis("log.dir.failure.timeout.ms"),
			RetryBackoff:        20 * time.Millisecond,
		},
		RequestTimeout: c.Millis("controller.socket.timeout.ms"),
		Controller:     b.n.askController,
		Cordoned:       b.cordoned,
		Log:            logging.Named(b.n.log, logging.Uplink),
	})
	u.Start()
	b.n.applyMu.Lock() // images are already arriving
	b.uplink = u
	b.talks.Store(u)
	b.n.reportApplied(b.n.Image())
	b.n.applyMu.Unlock()
	go b.watchUplink()
	if err := u.Await(ctx, lifecycle.Recovery); err != nil {
		u.Close() // otherwise this broker could still register while the node is stopping
		return err
	}
	return nil
}

// cordoned returns the IDs of the directories in cordoned.log.dirs. It returns nil if the cluster's
// metadata.version does not support cordoning.
func (b *brokerSide) cordoned() []kafka.DirectoryID {
	if !b.n.Image().MetadataVersion().Facts().CordonedLogDirsSupported {
		return nil
	}
	ids := []kafka.DirectoryID{}
	for _, path := range b.n.Config().CordonedLogDirs {
		if id := b.n.identity.dirs[path]; !id.IsZero() {
			ids = append(ids, id)
		}
	}
	return ids
}

// watchUplink shuts the node down when the broker can't continue.
func (b *brokerSide) watchUplink() {
	for {
		changed, err := b.uplink.Err()
		if err != nil {
			if errors.Is(err, lifecycle.ErrRegistrationTimeout) && !b.n.watch.leads(b.n.quorum.Status()) {
				text, unreachable := b.n.watch.reason(b.n.quorum.Status())
				err = fmt.Errorf("%w: %s (unreachable: %s)", err, text, unreachable)
			}
			b.n.fail(err)
			return
		}
		if s, _ := b.uplink.State(); s == lifecycle.ShuttingDown {
			return
		}
		select {
		case <-changed:
		case <-b.uplink.Done():
			if _, err := b.uplink.Err(); err == nil {
				return
			}
		}
	}
}

func (b *brokerSide) unregister(context.Context) error {
	b.uplink.Close()
	return nil
}

// supportedFeatures returns the features that this release supports, starting with
// metadata.version.
func supportedFeatures(unstable bool) []metadata.SupportedFeature {
	var out []metadata.SupportedFeature
	for _, name := range append([]string{metadata.MetadataVersionFeature}, metadata.FeatureNames()...) {
		if lo, hi, ok := metadata.SupportedRange(name, unstable); ok {
			out = append(out, metadata.SupportedFeature{Name: name, Min: lo, Max: hi})
		}
	}
	return out
}
