package zkbroker

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/backoff"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
)

// retryBackoff has the pauses after a request has failed. The first is Kafka's. It only grows if
// each attempt costs new leader epochs.
var retryBackoff = backoff.Backoff{First: 100 * time.Millisecond, Max: 5 * time.Second}

// Sender decides which requests a controller sends to the brokers in ZooKeeper mode.
type Sender struct {
	id       kafka.BrokerID
	listener string
	epoch    int32           // the controller epoch in ZooKeeper
	image    *metadata.Image // nil while nothing may be sent
	newest   *metadata.Image // see SetNewest; nil before its first call
	peers    map[kafka.BrokerID]*peer
}

// peer is what the Sender knows about one broker.
type peer struct {
	// sent is the image that the broker has once round is answered. nil means that it needs
	// everything.
	sent        *metadata.Image
	brokerEpoch kafka.BrokerEpoch
	// held has the newest state of every replica that the broker may have been sent. StopReplica
	// names topics without their ids. So it must be answered before a new topic of the same name is
	// announced, and must never be sent afterwards.
	held *metadata.Image
	// unrepeatable has the states that the broker may have, and must not get again. It is valid
	// while sent is nil.
	unrepeatable []state

	round    []kmsg.Request
	inFlight *Request
	retry    time.Time
	err      error // of the last request

	// These last until a round is complete.
	backoff     time.Duration
	keepsStrays bool // the broker fails a full LeaderAndIsr
}

// state names one state of a partition.
type state struct {
	id    kafka.TopicIDPartition
	epoch kafka.PartitionEpoch
}

// Request is a request for a broker. Its version is set.
type Request struct {
	Broker kafka.BrokerID
	To     metadata.Endpoint
	Body   kmsg.Request
	// First is set for the first request to a broker's process. It needs a new connection, because
	// an older one may wait for a process that is gone.
	First bool
}

// NewSender returns the Sender of the controller id, which reaches brokers at the listener.
func NewSender(id kafka.BrokerID, listener string) *Sender {
	return &Sender{id: id, listener: listener, peers: map[kafka.BrokerID]*peer{}}
}

// Publish sets the image for the brokers. ZooKeeper must have it already, because brokers read the
// configs of a new topic there. epoch is the controller's epoch in ZooKeeper.
func (s *Sender) Publish(image *metadata.Image, epoch int32) {
	for id, p := range s.peers { // in any order
		if b := image.Broker(id); b == nil || !b.MigratingZk {
			delete(s.peers, id)
		} else if b.Fenced || b.Epoch != p.brokerEpoch || epoch != s.epoch {
			p.startOver(id)
			p.err, p.keepsStrays = nil, false
			// Before a new claim, a broker may have been the controller. It may have sent a state
			// that the log has reached too, but that this Sender has never sent.
			if epoch != s.epoch {
				p.unrepeatable = unrepeatableIn(image, id)
			}
			if b.Epoch != p.brokerEpoch { // the new process refuses a request for the old one
				p.inFlight, p.retry, p.backoff = nil, time.Time{}, 0
			}
		}
	}
	for b := range image.Brokers() {
		if b.MigratingZk && s.peers[b.ID] == nil {
			s.peers[b.ID] = &peer{held: image, unrepeatable: unrepeatableIn(image, b.ID)}
		}
	}
	s.image, s.epoch = image, epoch
}

// SetNewest passes the newest committed image. A broker that is fenced in it, or has registered
// again, gets nothing older. A starting broker accepts any broker epoch, so while ZooKeeper is away
// it could lead a partition that has long had another leader.
func (s *Sender) SetNewest(image *metadata.Image) { s.newest = image }

// Stop ends all sending until the next Publish.
func (s *Sender) Stop() {
	s.image = nil
	clear(s.peers)
}

// recipients yields the brokers that should get requests, ordered by id.
func (s *Sender) recipients() iter.Seq2[*metadata.Broker, *peer] {
	return func(yield func(*metadata.Broker, *peer) bool) {
		for _, id := range slices.Sorted(maps.Keys(s.peers)) {
			b, now := live(s.image, id), live(cmp.Or(s.newest, s.image), id)
			if b != nil && now != nil && now.Epoch == b.Epoch && !yield(b, s.peers[id]) {
				return
			}
		}
	}
}

// Repeats returns the partitions of an image that need a new leader epoch. Until that is published,
// their leaders get no request.
func (s *Sender) Repeats(image *metadata.Image) (out []kafka.TopicIDPartition) {
	for _, p := range s.recipients() {
		out = append(out, p.repeats(image)...)
	}
	return out
}

// onlyOnce reports whether a broker may get a partition's state at most once.
//
// A leader that gets a state again forgets that it has asked for a larger ISR. It then acknowledges
// records without the new member. So a state whose ISR can grow goes to its leader at most once.
func onlyOnce[ID ~int32](to, leader ID, isr, replicas []ID) bool {
	return to == leader && len(isr) != len(replicas)
}

func unrepeatableIn(image *metadata.Image, to kafka.BrokerID) (out []state) {
	for t := range image.Topics() {
		for n, p := range t.Partitions() {
			if onlyOnce(to, p.Leader, p.ISR, p.Replicas) {
				out = append(out, state{kafka.TopicIDPartition{TopicID: t.ID, Partition: n}, p.PartitionEpoch})
			}
		}
	}
	return out
}

// startOver makes the broker's next round a full one.
func (p *peer) startOver(id kafka.BrokerID) {
	if p.sent != nil {
		p.sent, p.round, p.unrepeatable = nil, nil, unrepeatableIn(p.held, id)
	}
}

func (p *peer) repeats(image *metadata.Image) (out []kafka.TopicIDPartition) {
	if p.sent != nil { // it gets only changes
		return nil
	}
	for _, old := range p.unrepeatable {
		if t := image.TopicByID(old.id.TopicID); t != nil {
			if now, _ := t.Partition(old.id.Partition); now.PartitionEpoch == old.epoch {
				out = append(out, old.id)
			}
		}
	}
	return out
}

// blocked reports whether a broker's next request waits for an answer or for another image.
func (s *Sender) blocked(p *peer) bool {
	return p.inFlight != nil || p.repeats(s.image) != nil
}

// Next returns the requests to send now. Each needs one call of Answered.
func (s *Sender) Next(now time.Time) (out []*Request) {
	for b, p := range s.recipients() {
		if now.Before(p.retry) || s.blocked(p) {
			continue
		}
		first := b.Epoch != p.brokerEpoch
		if len(p.round) == 0 && p.sent != s.image {
			p.round = (&round{s, b}).requests(p.held, p.sent)
			p.sent, p.brokerEpoch = s.image, b.Epoch
		}
		if len(p.round) == 0 || p.round[0].Key() != int16(kmsg.StopReplica) {
			p.held = p.sent
		}
		if len(p.round) > 0 {
			if req, ok := p.round[0].(*kmsg.LeaderAndISRRequest); ok && p.keepsStrays {
				req.Type = incremental
			}
			to, _ := b.Endpoint(s.listener) // the controller has checked it at the registration
			p.inFlight = &Request{b.ID, to, p.round[0], first}
			out = append(out, p.inFlight)
		}
	}
	return out
}

// Answered handles the outcome of a request. After a failure, Next tries again.
func (s *Sender) Answered(now time.Time, r *Request, resp kmsg.Response, err error) {
	p := s.peers[r.Broker]
	if p == nil || p.inFlight != r {
		return
	}
	p.inFlight = nil
	if len(p.round) == 0 || p.round[0] != r.Body {
		return // the round was for an earlier process or claim
	}
	if err == nil {
		err = kerr.ForCode(errorCode(resp))
	}
	p.err = err
	if err == nil {
		p.round = p.round[1:]
		if len(p.round) == 0 {
			p.backoff, p.keepsStrays = 0, false
		}
		return
	}
	p.retry = now.Add(retryBackoff.First)
	req, ok := r.Body.(*kmsg.LeaderAndISRRequest)
	if !ok {
		return
	}
	// Kafka fails a full request if it has any log without a topic id. The partitions matter more
	// than the search for stray logs.
	if req.Type == full && resp != nil && errorCode(resp) == kerr.UnknownServerError.Code {
		p.keepsStrays = true
	}
	if !repeatable(req, r.Broker) { // the broker may have obeyed, even if it has reported an error
		p.startOver(r.Broker)
		p.backoff = retryBackoff.Next(p.backoff)
		p.retry = now.Add(p.backoff)
	}
}

// repeatable reports whether a broker may get a request twice.
func repeatable(req *kmsg.LeaderAndISRRequest, to kafka.BrokerID) bool {
	for _, t := range req.TopicStates {
		for _, p := range t.PartitionStates {
			if onlyOnce(int32(to), p.Leader, p.ISR, p.Replicas) {
				return false
			}
		}
	}
	return true
}

func errorCode(resp kmsg.Response) int16 {
	switch resp := resp.(type) {
	case *kmsg.LeaderAndISRResponse:
		return resp.ErrorCode
	case *kmsg.UpdateMetadataResponse:
		return resp.ErrorCode
	case *kmsg.StopReplicaResponse:
		return resp.ErrorCode
	}
	return kerr.UnknownServerError.Code
}

// Deadline returns when Next must be called again. Zero means that only an event can change that.
func (s *Sender) Deadline() (at time.Time) {
	for _, p := range s.recipients() {
		if !s.blocked(p) && (len(p.round) > 0 || p.sent != s.image) && (at.IsZero() || p.retry.Before(at)) {
			at = p.retry
		}
	}
	return at
}

// Reached reports whether every unfenced broker has accepted the metadata up to an offset.
func (s *Sender) Reached(offset kafka.Offset) bool {
	for _, p := range s.recipients() {
		if p.sent == nil || len(p.round) > 0 || p.sent.Provenance().Offset < offset {
			return false
		}
	}
	return true
}

// Failing yields the brokers whose last request has failed, ordered by id.
func (s *Sender) Failing() iter.Seq2[kafka.BrokerID, error] {
	return func(yield func(kafka.BrokerID, error) bool) {
		for b, p := range s.recipients() {
			if p.err != nil && !yield(b.ID, p.err) {
				return
			}
		}
	}
}
