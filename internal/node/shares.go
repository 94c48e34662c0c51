package node

import (
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/coordinator/coordloop"
	"github.com/highwater/highwater/internal/coordinator/share"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/observe/logging"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/share/shareloop"
	"github.com/highwater/highwater/internal/share/sharing"
	"github.com/highwater/highwater/internal/transport/peer"
)

// addShares creates the parts that share groups need. None of them starts a goroutine or a timer
// until a share group exists.
func (c *coordinators) addShares(n *Node) {
	conf := n.static
	c.shares = coordloop.New(coordloop.Options[*share.Shard]{
		New: func(int32, kafka.LeaderEpoch) *share.Shard {
			return share.New(share.Options{
				UpdatesPerSnapshot: conf.ShareCoordinatorSnapshotUpdateRecordsPerSnapshot(),
				PruneInterval:      conf.ShareCoordinatorStateTopicPruneInterval(),
				ColdInterval:       conf.ShareCoordinatorColdPartitionSnapshotInterval(),
				Warn:               n.log.Warn,
			})
		},
		AfterTurn: n.pruneShareState,
		Topic:     kafka.ShareGroupStateTopic, Records: schema.LogShare,
		Codec:        codec.Type(conf.ShareCoordinatorStateTopicCompressionCodec()),
		BelowMinISR:  coordloop.FailFast,
		WriteTimeout: conf.ShareCoordinatorWriteTimeout(),
		LoadBytes:    conf.ShareCoordinatorLoadBufferSize(),
		Logger:       logging.Named(n.log, logging.ShareShards),
	}, int32(conf.ShareCoordinatorStateTopicNumPartitions()), conf.ShareCoordinatorThreads())
	c.shareStates = shareloop.NewStates(shareloop.Options{
		ID: n.id, Shards: c.shares, Image: n.Image, Send: n.brokerSender(forShares),
		CreateTopic: func() { n.autoCreate(nil, []string{kafka.ShareGroupStateTopic}) },
	})
	c.deadLetters = shareloop.NewDeadLetters(shareloop.DeadLetterOptions{
		Image: n.Image, Config: n.Config, Send: n.brokerSender(forDeadLetters), Log: logging.Named(n.log, logging.DeadLetters),
		Ask: n.ask,
	})
	c.sharing = sharing.NewSet(sharing.Options{
		Image: n.Image, Config: n.Config, Coordinator: c.shareStates.Do, DeadLetters: c.deadLetters.Write, Now: time.Now,
		Replica: func(id kafka.TopicID, partition int32) (*replica.Replica, error) {
			return n.broker.replicas.LookupID(id, partition)
		},
		After:        func(d time.Duration, f func()) func() bool { return time.AfterFunc(d, f).Stop },
		MaxSessions:  conf.GroupShareMaxShareSessions(),
		SessionBytes: n.budgets().Sessions,
		Warn:         logging.Named(n.log, logging.DeadLetters).Warn,
	})
}

// brokerSender returns a function that sends requests to leaders and coordinators by their ID.
func (n *Node) brokerSender(why purpose) shareloop.Send {
	return func(to kafka.BrokerID, req kmsg.Request, done func(kmsg.Response, error)) {
		if at, ok := n.brokerEndpoint(to); ok {
			n.askLeader(why, at, req, peer.Range{}, n.static.RequestTimeout(), done)
		} else {
			done(nil, kerr.BrokerNotAvailable)
		}
	}
}

// pruneShareState deletes the records that a shard no longer needs.
func (n *Node) pruneShareState(partition int32, s *share.Shard) {
	before := s.TakeObsolete()
	if before == 0 {
		return
	}
	r, err := n.broker.replicas.Lookup(kafka.ShareGroupStateTopic, partition)
	if err == nil && before > r.Log().LogStartOffset() {
		var followers replica.Acks // nobody waits for them
		followers.Reset(1, func() {})
		_, err = r.DeleteRecords(time.Now(), before, followers.Add())
	}
	if err != nil && !errors.Is(err, kerr.NotLeaderOrFollower) {
		n.log.Warn("could not delete obsolete share group state", "partition", partition, "error", err)
	}
}
