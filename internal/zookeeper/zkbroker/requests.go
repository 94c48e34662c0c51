package zkbroker

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
)

// The types of LeaderAndIsr and UpdateMetadata. After a full one, a broker drops every partition
// that the request lacks.
const (
	unspecified = 0
	incremental = 1
	full        = 2
)

// deleted is the leader and the leader epoch of a partition whose topic is gone.
const deleted = -2

// round builds the requests that bring one broker to the Sender's image.
type round struct {
	*Sender
	to *metadata.Broker
}

// partitions has some partitions of a topic.
type partitions struct {
	topic   *metadata.Topic
	numbers []int32
}

// requests returns the requests in their order. held and sent are the fields of peer.
func (r *round) requests(held, sent *metadata.Image) (out []kmsg.Request) {
	changes := metadata.Diff(held, r.image)
	if stop := r.stopReplica(held, changes); len(stop.Topics) > 0 {
		out = append(out, stop)
	}
	// Deletions have a request of their own. Otherwise a new topic of the same name would keep the
	// offsets that groups have committed in the old one.
	if gone := r.deletions(held, changes); len(gone.TopicStates) > 0 {
		out = append(out, gone)
	}
	changed := changedIn(r.image, changes)
	if sent != nil && !liveChanged(sent, r.image, changes) {
		if len(changed) == 0 {
			return out
		}
		return append(r.addLeaders(out, changed), r.updateMetadata(incremental, changed))
	}
	// A broker follows only leaders that it knows to be alive, so the brokers come first.
	all := changedIn(r.image, metadata.Diff(metadata.Empty(), r.image))
	if sent == nil {
		return append(out, r.updateMetadata(unspecified, all), r.leaderAndISR(full, all), r.updateMetadata(full, all))
	}
	// Any partition may have another list of offline replicas now.
	return append(r.addLeaders(append(out, r.updateMetadata(incremental, nil)), changed), r.updateMetadata(incremental, all))
}

func live(image *metadata.Image, id kafka.BrokerID) *metadata.Broker {
	if b := image.Broker(id); b != nil && !b.Fenced {
		return b
	}
	return nil
}

func liveChanged(from, to *metadata.Image, changes *metadata.Changes) bool {
	for id := range changes.Brokers() {
		if a, b := live(from, id), live(to, id); (a == nil) != (b == nil) || (a != nil && a.Epoch != b.Epoch) {
			return true
		}
	}
	return false
}

// changedIn returns the changed partitions that exist in an image, which may be the older one.
func changedIn(image *metadata.Image, changes *metadata.Changes) (out []partitions) {
	for c := range changes.Topics() {
		t := image.TopicByID(c.ID)
		if t == nil {
			continue
		}
		numbers := slices.Collect(c.Partitions())
		if c.Created || c.Deleted {
			for n := range t.Partitions() {
				numbers = append(numbers, n)
			}
		}
		out = append(out, partitions{t, numbers})
	}
	return out
}

func (r *round) stopReplica(held *metadata.Image, changes *metadata.Changes) *kmsg.StopReplicaRequest {
	req := &kmsg.StopReplicaRequest{Version: 4, ControllerID: int32(r.id), IsKRaftController: true, ControllerEpoch: r.epoch, BrokerEpoch: int64(r.to.Epoch)}
	for _, old := range changedIn(held, changes) {
		t, now := kmsg.StopReplicaRequestTopic{Topic: old.topic.Name}, r.image.TopicByID(old.topic.ID)
		for _, n := range old.numbers {
			if p, ok := old.topic.Partition(n); !ok || !p.HasReplica(r.to.ID) {
				continue
			}
			state := kmsg.StopReplicaRequestTopicPartitionState{Partition: n, LeaderEpoch: deleted, Delete: true}
			if now != nil {
				p, _ := now.Partition(n)
				if p.HasReplica(r.to.ID) {
					continue
				}
				state.LeaderEpoch = int32(p.LeaderEpoch)
			}
			t.PartitionStates = append(t.PartitionStates, state)
		}
		if len(t.PartitionStates) > 0 {
			req.Topics = append(req.Topics, t)
		}
	}
	return req
}

func (r *round) deletions(held *metadata.Image, changes *metadata.Changes) *kmsg.UpdateMetadataRequest {
	gone := slices.DeleteFunc(changedIn(held, changes), func(p partitions) bool { return r.image.TopicByID(p.topic.ID) != nil })
	req := r.updateMetadata(incremental, gone)
	for i := range req.TopicStates {
		t := &req.TopicStates[i]
		t.TopicID = kafka.ZeroUUID // makes the broker forget the id
		for j := range t.PartitionStates {
			t.PartitionStates[j].Leader = deleted
		}
	}
	return req
}

func (r *round) addLeaders(out []kmsg.Request, changed []partitions) []kmsg.Request {
	if req := r.leaderAndISR(incremental, changed); len(req.TopicStates) > 0 {
		return append(out, req)
	}
	return out
}

func (r *round) leaderAndISR(kind int8, of []partitions) *kmsg.LeaderAndISRRequest {
	req := &kmsg.LeaderAndISRRequest{Version: 7, ControllerID: int32(r.id), IsKRaftController: true, ControllerEpoch: r.epoch, BrokerEpoch: int64(r.to.Epoch), Type: kind}
	leaders := map[kafka.BrokerID]bool{}
	for _, some := range of {
		t := kmsg.LeaderAndISRRequestTopicState{Topic: some.topic.Name, TopicID: some.topic.ID}
		for _, n := range some.numbers {
			if p, _ := some.topic.Partition(n); p.HasReplica(r.to.ID) {
				leaders[p.Leader] = true
				t.PartitionStates = append(t.PartitionStates, kmsg.LeaderAndISRRequestTopicPartition{
					Partition: n, ControllerEpoch: r.epoch, Leader: int32(p.Leader), LeaderEpoch: int32(p.LeaderEpoch), ISR: kafka.Int32s(p.ISR),
					ZKVersion: int32(p.PartitionEpoch), Replicas: kafka.Int32s(p.Replicas), AddingReplicas: kafka.Int32s(p.Adding),
					RemovingReplicas: kafka.Int32s(p.Removing), IsNew: true, LeaderRecoveryState: int8(p.Recovery),
				})
			}
		}
		if len(t.PartitionStates) > 0 {
			req.TopicStates = append(req.TopicStates, t)
		}
	}
	for b := range r.image.Brokers() {
		if e, ok := b.Endpoint(r.listener); ok && leaders[b.ID] {
			req.LiveLeaders = append(req.LiveLeaders, kmsg.LeaderAndISRRequestLiveLeader{BrokerID: int32(b.ID), Host: e.Host, Port: int32(e.Port)})
		}
	}
	return req
}

func (r *round) updateMetadata(kind int8, of []partitions) *kmsg.UpdateMetadataRequest {
	req := &kmsg.UpdateMetadataRequest{Version: 8, ControllerID: int32(r.id), IsKRaftController: true, ControllerEpoch: r.epoch, BrokerEpoch: int64(r.to.Epoch)}
	if kind != unspecified {
		req.UnknownTags.Set(0, []byte{byte(kind)}) // kmsg doesn't know the field
	}
	for b := range r.image.Brokers() {
		if b.Fenced {
			continue
		}
		node := kmsg.UpdateMetadataRequestLiveBroker{ID: int32(b.ID), Rack: b.Rack}
		for _, e := range b.Endpoints {
			node.Endpoints = append(node.Endpoints, kmsg.UpdateMetadataRequestLiveBrokerEndpoint{Host: e.Host, Port: int32(e.Port), ListenerName: e.Name, SecurityProtocol: e.Protocol})
		}
		req.LiveBrokers = append(req.LiveBrokers, node)
	}
	for _, some := range of {
		t := kmsg.UpdateMetadataRequestTopicState{Topic: some.topic.Name, TopicID: some.topic.ID}
		for _, n := range some.numbers {
			p, _ := some.topic.Partition(n)
			offline := slices.DeleteFunc(kafka.Int32s(p.Replicas), func(id int32) bool { return live(r.image, kafka.BrokerID(id)) != nil })
			t.PartitionStates = append(t.PartitionStates, kmsg.UpdateMetadataRequestTopicPartition{
				Partition: n, ControllerEpoch: r.epoch, Leader: int32(p.Leader), LeaderEpoch: int32(p.LeaderEpoch), ISR: kafka.Int32s(p.ISR),
				ZKVersion: int32(p.PartitionEpoch), Replicas: kafka.Int32s(p.Replicas), OfflineReplicas: offline,
			})
		}
		req.TopicStates = append(req.TopicStates, t)
	}
	return req
}
