package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/hints"
	"github.com/highwater/highwater/internal/cluster/lifecycle"
	"github.com/highwater/highwater/internal/cluster/liveness"
	"github.com/highwater/highwater/internal/cluster/uplink"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/observe/logging"
	"github.com/highwater/highwater/internal/partition/storageloop"
)

// createUplink prepares this broker's registration. The uplink sends nothing until registerBroker.
func (n *Node) createUplink(context.Context) error {
	c := n.static
	dirs := storageDirs(n.dirs.forPartitions())
	found := &n.broker.found
	found.All, found.Dirs, found.Short = n.dirs.all(), dirs, storageloop.ShortLogs(dirs)
	req := kmsg.NewPtrBrokerRegistrationRequest()
	req.BrokerID, req.ClusterID, req.IncarnationID = int32(n.id), n.dirs.identity.clusterID, n.incarnation
	found.DescribeStop(req)
	found.NoteSuccessor(n.incarnation)
	if rack := c.BrokerRack(); rack != "" {
		req.Rack = &rack
	}
	for _, e := range c.AdvertisedBroker {
		l := kmsg.NewBrokerRegistrationRequestListener()
		l.Name, l.Host, l.Port, l.SecurityProtocol = e.Listener, n.advertisedHost(e), n.boundPort(e), protocolNumbers[e.Protocol]
		req.Listeners = append(req.Listeners, l)
	}
	features := append(supportedFeatures(c.UnstableFeatureVersionsEnable()), safeguard.Feature, safeguard.HandoverFeature,
		hints.Feature(c.HighwaterFailoverClientHintsEnable()), safeguard.EndingFeature(c.RemoteLogStorageSystemEnable()))
	for _, f := range append(features, safeguard.FileFeatures(c)...) {
		rf := kmsg.NewBrokerRegistrationRequestFeature()
		rf.Name, rf.MinSupportedVersion, rf.MaxSupportedVersion = f.Name, f.Min, f.Max
		req.Features = append(req.Features, rf)
	}
	if c.HighwaterFailureDetectionEnable() {
		// The end of the session replaces this broker too.
		silence := min(c.HighwaterFailureDetectionSilence(), max(c.BrokerSessionTimeout(), time.Second))
		liveness.AnnounceDetection(req, silence, c.MinInsyncReplicas())
	}
	for _, path := range c.LogDirs {
		if id := n.dirs.identity.dirs[path]; !id.IsZero() {
			req.LogDirs = append(req.LogDirs, id)
		}
	}
	n.broker.uplink = uplink.New(uplink.Options{
		Registration: req,
		Lifecycle: lifecycle.Options{
			HeartbeatInterval:   c.BrokerHeartbeatInterval(),
			SessionTimeout:      c.BrokerSessionTimeout(),
			RegistrationTimeout: c.InitialBrokerRegistrationTimeout(),
			DirFailureTimeout:   c.LogDirFailureTimeout(),
			RetryBackoff:        20 * time.Millisecond,
		},
		RequestTimeout: c.ControllerSocketTimeout(),
		Controller:     n.askController,
		Cordoned:       n.dirs.cordoned,
		NearlyFull:     n.dirs.nearlyFull,
		QuorumWaits:    func() bool { return len(n.watch.awaited(n.quorum.Status())) > 0 },
		Log:            logging.Named(n.log, logging.Uplink),
	})
	n.appliers[stageHeartbeat] = n.reportApplied
	n.appliers[stageReadback] = func(u *update) { n.broker.readback.advance(u.image.Provenance().Offset + 1) }
	return nil
}

// registerBroker sends this broker's registration until the controller accepts it, and then waits
// until this node has read the metadata up to the registration.
func (n *Node) registerBroker(ctx context.Context) error {
	u := n.broker.uplink
	u.Start()
	n.dirs.release = func() error { return n.dirs.leave(n.broker) }
	go n.watchUplink()
	if err := u.Await(ctx, lifecycle.Recovery); err != nil {
		u.Close() // otherwise this broker could still register while the node is stopping
		return explainLevels(err)
	}
	return nil
}

// watchUplink shuts the node down when the broker can't continue.
func (n *Node) watchUplink() {
	b := n.broker
	for {
		changed, err := b.uplink.Err()
		if err != nil {
			if errors.Is(err, lifecycle.ErrRegistrationTimeout) && !n.watch.leads(n.quorum.Status()) {
				text, unreachable := n.watch.reason(n.quorum.Status())
				err = fmt.Errorf("%w: %s (unreachable: %s)", err, text, unreachable)
			}
			n.fail(explainLevels(err))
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

func (n *Node) unregisterBroker(context.Context) error {
	n.broker.uplink.Close()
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
