package node

import (
	"fmt"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/quorum/raft"
)

// stage is a place in the order in which an image is applied. This list is the only place that
// defines the order. It differs from the order of the start.
type stage int

const (
	// The ACLs come first, so that a new topic is never served under older ones.
	stageACLs stage = iota
	// The controller can share an image only until its next decision.
	stageSharing
	// This comes before the stages that can be slow, so that new leaders hear from this broker.
	stageLiveness
	stageQuotas
	// The configuration comes before the replicas because new replicas start with it.
	stageConfig
	stageWorkers
	stageListeners
	// The replicas come before the image used to answer clients. A client that discovers a new
	// leader therefore finds it already leading.
	stageReplicas
	stageImage
	// Open connections are checked after the image, so that a closed one can't log in again.
	stageLogins
	stageCoordinators
	// Clients hear of the topics that they have asked for when the coordinators know them too.
	stageCreations
	stageController
	stageMigration
	// The heartbeat to the controller comes after all these because it may unfence this broker.
	stageHeartbeat
	stageReadback

	numStages
)

// update is an image on its way through the stages.
type update struct {
	old, image *metadata.Image
	changes    *metadata.Changes
	// oldConfig is set by stageConfig if the dynamic configs of this node or the cluster changed.
	oldConfig *config.Broker
}

func (u *update) reconfigured() bool { return u.oldConfig != nil }

// apply applies an image, on the loader's goroutine. Each start step adds the appliers of the parts
// that it has created.
func (n *Node) apply(old, image *metadata.Image, changes *metadata.Changes) {
	n.applyMu.Lock()
	defer n.applyMu.Unlock()
	if err := n.checkNewLevels(image); err != nil {
		n.fail(err)
		return
	}
	u := &update{old: old, image: image, changes: changes}
	for _, apply := range n.appliers {
		if apply != nil {
			apply(u)
		}
	}
}

// betweenImages runs f while no image is being applied. f can thus bring a part up to date and add
// its applier, and the part misses no change.
func (n *Node) betweenImages(f func()) {
	n.applyMu.Lock()
	defer n.applyMu.Unlock()
	f()
}

// publish makes the image the one that answers clients.
func (n *Node) publish(u *update) {
	n.image.Store(u.image)
	n.authorizer.checkLoaded()
}

func (n *Node) applyToReplicas(u *update) {
	if u.reconfigured() {
		n.broker.setThrottles(n.Config())
	}
	if tp, ok := forgotten(u.old, u.image, n.id); ok {
		n.appliers[stageReplicas] = nil
		n.fail(fmt.Errorf("the quorum was recovered while this broker ran, and its metadata lacks the replica of %v: start the broker again, which keeps that log as a stray", tp))
		return
	}
	n.logTopics(u.old, u.image, u.changes)
	n.warnOfSharedAddresses(u)
	if n.phase.is(stopping) && !n.broker.handedOver && handedOver(u.image, n.id) {
		n.broker.handedOver = true
		n.broker.fetchers.Cancel() // more fetches would only slow down the new leaders
	}
	n.broker.assembled.Apply(u.image, u.changes, u.reconfigured())
}

// forgotten returns a replica of a broker that is missing in the image of a recovered quorum. No
// record may have deleted it, so its log must stay.
func forgotten(old, image *metadata.Image, id kafka.BrokerID) (kafka.TopicPartition, bool) {
	if image.Provenance().Epoch-old.Provenance().Epoch <= raft.RecoveryEpochStep/2 {
		return kafka.TopicPartition{}, false
	}
	for t := range old.Topics() {
		for number, p := range t.Partitions() {
			var now metadata.Partition
			if t := image.TopicByID(t.ID); t != nil {
				now, _ = t.Partition(number)
			}
			if p.HasReplica(id) && !now.HasReplica(id) {
				return kafka.TopicPartition{Topic: t.Name, Partition: number}, true
			}
		}
	}
	return kafka.TopicPartition{}, false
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
func (n *Node) reportApplied(u *update) {
	image := u.image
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
	if b != nil && image.MetadataVersion().Facts().DirectoryAssignmentSupported {
		n.broker.uplink.SetRegisteredDirs(b.LogDirs)
	}
	for other := range image.Brokers() {
		if other.ShuttingDown && !other.Fenced && other.ID != n.id {
			n.broker.uplink.Report()
			break
		}
	}
}
