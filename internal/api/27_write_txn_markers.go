package api

// WriteTxnMarkers, versions 0 to 2 (KIP-98, 890). A transaction coordinator sends it to the
// leaders of the partitions that a transaction has written to.

import (
	"cmp"
	"errors"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/group"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// markerWrite is one marker in one partition.
type markerWrite struct {
	marker    *kmsg.WriteTxnMarkersRequestMarker
	partition kafka.TopicPartition
	ack       *replica.Ack
	code      atomic.Int32
}

// decisionTime returns the timestamp that the coordinator wants for the marker, or 0.
func (w *markerWrite) decisionTime() int64 {
	if !extension.DecisionTime.IsSet(&w.marker.UnknownTags) {
		return 0 // without an allocation
	}
	var ms int64
	extension.DecisionTime.GetJSON(&w.marker.UnknownTags, &ms)
	return max(ms, 0)
}

// WriteTxnMarkers handles API 27.
func (t *Transactions) WriteTxnMarkers(r *rpc.Request) *rpc.Pending {
	req := new(kmsg.WriteTxnMarkersRequest)
	if !decodeKept(r, req) {
		return nil
	}
	b := t.Broker
	if !b.Authorize.quietly(r, kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster, clusterName) && !b.may(r, kmsg.ACLOperationClusterAction, kmsg.ACLResourceTypeCluster, clusterName) {
		return refuse(r, req, kerr.ClusterAuthorizationFailed)
	}
	r.TimeQuota = nil // a pause would hold up the transactions of all clients
	var changed changes
	if fromAdminTool(r) || !b.Authorize.isBroker(r) {
		changed = changesOf(b.Journal, r)
	}
	var writes []*markerWrite
	groups := 0
	for i := range req.Markers {
		m := &req.Markers[i]
		for _, in := range m.Topics {
			for _, p := range in.Partitions {
				writes = append(writes, &markerWrite{marker: m, partition: kafka.TopicPartition{Topic: in.Topic, Partition: p}})
			}
			if in.Topic == kafka.ConsumerOffsetsTopic {
				groups += len(in.Partitions)
			}
		}
	}
	// Each group partition counts as one result, and all other partitions together as another.
	g := newGather(groups+1, func(r *rpc.Request, _ bool) { respond(r, markersWritten(req, writes)) })
	g.p.Deadline = r.Received.Add(b.Limits.RequestTimeout)
	acks := new(replica.Acks)
	acks.Reset(len(writes), g.done)
	for _, w := range writes {
		w.code.Store(int32(kerr.RequestTimedOut.Code))
		if w.partition.Topic == kafka.ConsumerOffsetsTopic {
			t.endInGroups(w, func() {
				if w.code.Load() == 0 {
					changed.abort(w)
				}
				g.done()
			})
			continue
		}
		w.ack = acks.Add()
		w.ack.FailFast = true // the markers of other transactions wait for this response
		if err := b.endTransaction(r.Received, w); err != nil {
			causesOf(r).logPartition(w.partition.Topic, w.partition.Partition, err)
			acks.Drop(w.ack)
			w.ack = nil
			w.code.Store(int32(kerr.Code(err)))
		} else {
			changed.abort(w)
		}
	}
	if acks.Seal() {
		g.done()
	}
	return g.p
}

// takesMarkers reports whether a topic can take part in transactions. Kafka can't load a
// transaction log that contains a marker.
func takesMarkers(topic string) bool {
	return topic == kafka.ConsumerOffsetsTopic || !kafka.IsInternalTopic(topic)
}

// endTransaction appends a marker to a partition that this broker leads.
func (b *Broker) endTransaction(now time.Time, w *markerWrite) error {
	rep, err := b.Replicas().Lookup(w.partition.Topic, w.partition.Partition)
	if err != nil || !takesMarkers(w.partition.Topic) {
		return kerr.UnknownTopicOrPartition
	}
	m := record.Marker{Type: record.Abort, CoordinatorEpoch: w.marker.CoordinatorEpoch}
	if w.marker.Committed {
		m.Type = record.Commit
	}
	stamp := cmp.Or(w.decisionTime(), now.UnixMilli())
	check := rep.Log().Config().Validation(w.partition, record.Coordinator, time.UnixMilli(stamp))
	v, err := record.Validate(record.MarkerBatch(0, kafka.NoLeaderEpoch, stamp, w.marker.ProducerID, w.marker.ProducerEpoch, m), &check)
	if err != nil {
		return err
	}
	defer v.Release()
	rep.Count(replica.Produces, 1)
	_, err = rep.Append(now, v, replica.AppendOptions{
		Acks: -1, Origin: record.Coordinator, TransactionVersion: int16(w.marker.TransactionVersion), Since: kafka.NoLeaderEpoch,
	}, w.ack)
	return err
}

// endInGroups asks the group coordinator to write the marker, because it needs to know when the
// transaction's offsets take effect.
func (t *Transactions) endInGroups(w *markerWrite, done func()) {
	m := coordinator.Marker{
		Producer: w.marker.ProducerID, Epoch: w.marker.ProducerEpoch, Committed: w.marker.Committed,
		CoordinatorEpoch: w.marker.CoordinatorEpoch, Version: int16(w.marker.TransactionVersion), Time: w.decisionTime(),
	}
	t.Groups.Do(w.partition.Partition, func(_ *group.Shard, _ time.Time, call coordinator.Call) coordinator.Result {
		return coordinator.Result{Write: m, Replies: []coordinator.Reply{{To: call}}}
	}, func(_ kmsg.Response, err error) {
		if errors.Is(err, kerr.CoordinatorNotAvailable) || errors.Is(err, kerr.CoordinatorLoadInProgress) || errors.Is(err, kerr.NotCoordinator) {
			err = kerr.NotLeaderOrFollower // transaction coordinators expect partition errors
		}
		w.code.Store(int32(kerr.Code(err)))
		done()
	})
}

func markersWritten(req *kmsg.WriteTxnMarkersRequest, writes []*markerWrite) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.WriteTxnMarkersResponse)
	at := map[kafka.ProducerID]int{}
	for _, w := range writes {
		if w.ack != nil {
			if settled, err := w.ack.Result(); settled {
				w.code.Store(int32(kerr.Code(err)))
			}
		}
		i, ok := at[w.marker.ProducerID]
		if !ok {
			i = len(resp.Markers)
			at[w.marker.ProducerID] = i
			resp.Markers = append(resp.Markers, kmsg.WriteTxnMarkersResponseMarker{ProducerID: w.marker.ProducerID})
		}
		m := &resp.Markers[i]
		if n := len(m.Topics); n == 0 || m.Topics[n-1].Topic != w.partition.Topic {
			m.Topics = append(m.Topics, kmsg.WriteTxnMarkersResponseMarkerTopic{Topic: w.partition.Topic})
		}
		in := &m.Topics[len(m.Topics)-1]
		in.Partitions = append(in.Partitions, kmsg.WriteTxnMarkersResponseMarkerTopicPartition{Partition: w.partition.Partition, ErrorCode: int16(w.code.Load())})
	}
	return resp
}
