package admin

// To Kafka's controllers, a replica that lacks records or its directory is offline. Their unclean
// election would fail, or choose a stale copy instead. So the tool first asks the brokers with the
// better copies to report them as whole. Under Highwater's controllers, the brokers decline.

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/partition/repair"
)

// acceptLosses returns when the metadata shows the result. After an error, no election must be
// held, because it would choose a copy that is known to be worse.
func (u *uncleanElection) acceptLosses() error {
	losses := map[kafka.BrokerID][]repair.AcceptedLoss{}
	for tp, p := range u.leaderless {
		offline := func(id kafka.BrokerID) bool { return slices.Contains(u.partitions[tp].OfflineReplicas, int32(id)) }
		for _, id := range u.query.Overlooked(p, offline) {
			losses[id] = append(losses[id], repair.AcceptedLoss{Topic: tp.Topic, Partition: tp.Partition, LeaderEpoch: p.LeaderEpoch})
		}
	}
	for _, id := range slices.Sorted(maps.Keys(losses)) {
		for some := range slices.Chunk(losses[id], repair.MaxAcceptedLosses) {
			u.askToAccept(id, some)
		}
	}
	for end := time.Now().Add(2 * uncleanPatience); u.awaitsReports(); u.refresh() {
		if time.Now().After(end) {
			return adminFailed("No election was held, because the controller still calls the best copy offline. Check that there is an active controller, and run this command again.")
		}
		time.Sleep(100 * time.Millisecond)
	}
	return nil
}

func (u *uncleanElection) askToAccept(id kafka.BrokerID, losses []repair.AcceptedLoss) {
	ctx, cancel := context.WithTimeout(u.links.Admin.Context, uncleanPatience)
	defer cancel()
	resp, err := u.sender(id)(ctx, calls.AcceptLoss.Request(losses))
	if err != nil {
		u.e.Errorf("Broker %d did not answer, so its offline replicas may be left out of the election: %v", id, err)
		return
	}
	accepted, _ := calls.AcceptLoss.Answer(resp, nil) // the election reports a denial, and Kafka needs no call
	for _, a := range accepted {
		tp := kafka.TopicPartition{Topic: a.Topic, Partition: a.Partition}
		u.accepted[tp] = append(u.accepted[tp], int32(id))
	}
}

// awaitsReports reports whether a replica is still offline, although its loss was accepted.
func (u *uncleanElection) awaitsReports() bool {
	for tp, brokers := range u.accepted {
		p := u.partitions[tp]
		if p.Leader < 0 && slices.ContainsFunc(brokers, func(id int32) bool { return slices.Contains(p.OfflineReplicas, id) }) {
			return true
		}
	}
	return false
}

// countAccepted marks the partitions as elected that got their leader through acceptLosses. The
// controller says that they need no election, or leaves them out.
func (u *uncleanElection) countAccepted(resp *kmsg.ElectLeadersResponse) {
	left := maps.Clone(u.accepted)
	for _, t := range resp.Topics {
		for i, p := range t.Partitions {
			tp := kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}
			if left[tp] != nil && p.ErrorCode == kerr.ElectionNotNeeded.Code {
				t.Partitions[i].ErrorCode = 0
			}
			delete(left, tp)
		}
	}
	for tp := range left {
		resp.Topics = append(resp.Topics, kmsg.ElectLeadersResponseTopic{Topic: tp.Topic, Partitions: []kmsg.ElectLeadersResponseTopicPartition{{Partition: tp.Partition}}})
	}
}
