package api

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator/share"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/partition/wire"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/share/delivery"
	"github.com/highwater/highwater/internal/share/sharing"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// shareCall contains what ShareFetch and ShareAcknowledge requests have in common.
type shareCall struct {
	*Shares
	member   sharing.Member
	epoch    int32
	settings sharing.Settings
	parts    []*sharePart
	byID     map[kafka.TopicIDPartition]*sharePart
	causes   causes
}

// sharePart is one partition of such a request.
type sharePart struct {
	kafka.TopicIDPartition
	listed bool // it belongs in the response

	acks   []delivery.Ack
	ackErr shareError

	from     *sharing.Partition
	fetchErr shareError
	acquired []share.Batch
	records  rpc.Source
}

// shareError is an error in a response. As in Kafka, only those of a share partition have a text.
type shareError struct {
	code int16
	text *string
}

// withText converts the error of a share partition, and logs its cause.
func (c *shareCall) withText(p *sharePart, err error) shareError {
	if err != nil {
		c.causes.logPartition(p.TopicID.String(), p.Partition, err)
	}
	return shareError{kerr.Code(err), kerr.Message(err)}
}

// maxShareMemberID is the length of a UUID with dashes.
const maxShareMemberID = 36

// begin makes the checks that concern the whole request.
func (s *Shares) begin(r *rpc.Request, name, member *string, epoch int32) (*shareCall, error) {
	switch {
	case !sharing.Enabled(s.Broker.Image()):
		return nil, kerr.UnsupportedVersion
	case name == nil:
		return nil, kerr.InvalidRequest
	case !s.Broker.may(r, kmsg.ACLOperationRead, kmsg.ACLResourceTypeGroup, *name):
		return nil, kerr.GroupAuthorizationFailed
	case member == nil || *member == "" || len(*member) > maxShareMemberID:
		return nil, kerr.InvalidRequest
	}
	return &shareCall{causes: causesOf(r),
		Shares: s, member: sharing.Member{Group: *name, ID: *member}, epoch: epoch,
		settings: s.Set.Settings(*name), byID: map[kafka.TopicIDPartition]*sharePart{},
	}, nil
}

// failShare responds with an error for the whole request.
func failShare(r *rpc.Request, err error) *rpc.Pending {
	causesOf(r).log(err)
	respond(r, schema.WithErrorCode(kmsg.ResponseForKey(r.Key), kerr.Code(err)))
	return nil
}

// part returns a partition of the call, adding it if necessary.
func (c *shareCall) part(topic kafka.TopicID, partition int32) *sharePart {
	id := kafka.TopicIDPartition{TopicID: topic, Partition: partition}
	if c.byID[id] == nil {
		c.byID[id] = &sharePart{TopicIDPartition: id}
		c.parts = append(c.parts, c.byID[id])
	}
	return c.byID[id]
}

// readable returns an error code unless the partition exists and the client may read it.
func (c *shareCall) readable(r *rpc.Request, p *sharePart) int16 {
	switch t := c.Broker.Image().TopicByID(p.TopicID); {
	case t == nil:
		return kerr.UnknownTopicID.Code
	case c.Broker.Authorize.topic(r, kmsg.ACLOperationRead, t.Name) != nil:
		return kerr.TopicAuthorizationFailed.Code
	case !t.Has(p.Partition):
		return kerr.UnknownTopicOrPartition.Code
	}
	return 0
}

// acknowledge applies the acknowledgements of all parts. Once they are durable, it closes the
// session if the request asks for that, and continues with then.
func (c *shareCall) acknowledge(r *rpc.Request, renews bool, then rpc.Handler) *rpc.Pending {
	highest := delivery.Reject
	if renews {
		highest = delivery.Renew
	}
	pending := &rpc.Pending{Resume: func(r *rpc.Request, _ bool) *rpc.Pending {
		if c.epoch == sharing.CloseEpoch {
			c.Set.Close(c.member)
		}
		return then(r)
	}}
	var valid []*sharePart
	for _, p := range c.parts {
		if len(p.acks) == 0 && !p.listed {
			continue
		}
		p.listed = true
		if !delivery.Valid(p.acks, highest) {
			p.ackErr.code = kerr.InvalidRequest.Code
		} else {
			p.ackErr.code = c.readable(r, p)
			if p.ackErr.code == 0 && len(p.acks) > 0 {
				valid = append(valid, p)
			}
		}
	}
	if len(valid) == 0 {
		return pending.Resume(r, false)
	}
	done := completeAfter(pending, len(valid))
	for _, p := range valid {
		c.Set.Acknowledge(c.member, p.TopicIDPartition, c.settings.Rules, p.acks, func(err error) {
			p.ackErr = c.withText(p, err)
			done()
		})
	}
	return pending
}

// byTopic returns the parts that belong in the response.
func (c *shareCall) byTopic() (topics [][]*sharePart) {
	index := map[kafka.TopicID]int{}
	for _, p := range c.parts {
		if !p.listed {
			continue
		}
		if i, ok := index[p.TopicID]; ok {
			topics[i] = append(topics[i], p)
		} else {
			index[p.TopicID], topics = len(topics), append(topics, []*sharePart{p})
		}
	}
	return topics
}

// redirect returns the leader of a partition that has moved, and adds its address to nodes. For
// other partitions it returns zeros, as Kafka does.
func (c *shareCall) redirect(r *rpc.Request, p *sharePart, nodes *[]wire.NodeEndpoint) (leader, epoch int32) {
	if moved := kerr.NotLeaderOrFollower.Code; p.ackErr.code != moved && p.fetchErr.code != moved {
		return 0, 0
	}
	id, since := c.Broker.currentLeader("", p.TopicID, p.Partition)
	*nodes = c.Broker.addEndpoint(*nodes, r.Conn.Listener, id)
	return int32(id), int32(since)
}
