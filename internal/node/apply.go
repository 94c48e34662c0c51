package node

import (
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
)

// apply applies an image. It runs on the loader's goroutine and is the only place that defines the
// order:
//  1. The ACLs come first, so that a new topic is never served under older ones.
//  2. The configuration comes before the replicas because new replicas start with it.
//  3. The replicas come before the image used to answer clients. A client that discovers a
//     new leader therefore finds it already leading.
//  4. The heartbeat to the controller comes last because it may unfence this broker.
func (n *Node) apply(old, image *metadata.Image, changes *metadata.Changes) {
	n.applyMu.Lock()
	defer n.applyMu.Unlock()
	n.authorizer.apply(image, changes)
	n.applyQuotas(image, changes)
	reconfigured := n.applyConfigs(image, changes)
	if n.broker != nil && n.broker.started {
		n.logTopics(old, image, changes)
		now := time.Now()
		if n.phase.is(stopping) && handedOver(image, n.id) {
			n.broker.fetchers.Cancel() // more fetches would only slow down the new leaders
		}
		n.broker.replicas.Apply(now, image, changes)
		n.configureTopics(now, image, changes, reconfigured)
	}
	n.image.Store(image)
	n.authorizer.checkLoaded()
	if n.broker != nil && n.broker.started {
		n.broker.coordinators.metadataChanged(image, changes)
	}
	if n.control != nil {
		n.control.applied(image)
	}
	if n.broker != nil && n.broker.uplink != nil {
		n.reportApplied(image)
	}
	if n.broker != nil {
		n.broker.readback.advance(image.Provenance().Offset + 1)
	}
}

// handedOver reports whether a broker is shutting down, and no leader waits for its fetches.
func handedOver(image *metadata.Image, id kafka.BrokerID) bool {
	if b := image.Broker(id); b == nil || !b.ShuttingDown {
		return false
	}
	for t := range image.Topics() {
		for _, p := range t.Partitions() {
			if len(p.ISR) > 1 && p.InISR(id) {
				return false
			}
		}
	}
	return true
}

// logTopics logs which topics were created, altered or deleted.
func (n *Node) logTopics(old, image *metadata.Image, changes *metadata.Changes) {
	for c := range changes.Topics() {
		switch before, after := old.TopicByID(c.ID), image.TopicByID(c.ID); {
		case after == nil:
			n.log.Info("deleted topic", "topic", c.Name, "topicId", c.ID.String())
		case before == nil:
			n.log.Info("created topic", "topic", c.Name, "topicId", c.ID.String(), "partitions", after.Len())
		case after.Len() > before.Len():
			n.log.Info("added partitions to topic", "topic", c.Name, "from", before.Len(), "to", after.Len())
		}
	}
	for r := range changes.Configs() {
		if r.Type == metadata.ResourceTopic && old.Topic(r.Name) != nil && image.Topic(r.Name) != nil {
			n.log.Info("changed topic configuration", "topic", r.Name)
		}
	}
}

// reportApplied reports to the broker's lifecycle how far this node has applied the metadata and
// whether the image shows this broker to clients.
func (n *Node) reportApplied(image *metadata.Image) {
	if n.ownEnd > 0 && image.Provenance().Offset < n.ownEnd {
		// No leader has confirmed this image. A controller with another history would take its
		// offset for proof that the broker has caught up, and newer partitions would become strays.
		return
	}
	b, epoch := image.Broker(n.id), kafka.BrokerEpoch(-1)
	if b != nil {
		epoch = b.Epoch
	}
	n.broker.uplink.MetadataApplied(image.Provenance().Offset, b != nil && !b.Fenced, epoch)
	// A registration from before metadata.version 3.7 has no log directories. Without them, the
	// controller would ignore the failure of one.
	n.broker.uplink.SetOutdated(b != nil && len(b.LogDirs) == 0 && image.MetadataVersion().Facts().DirectoryAssignmentSupported)
	for other := range image.Brokers() {
		if other.ShuttingDown && !other.Fenced && other.ID != n.id {
			n.broker.uplink.Report()
			break
		}
	}
}
