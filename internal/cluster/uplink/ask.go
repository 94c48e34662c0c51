package uplink

import (
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/backoff"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/peer"
)

// askBackoff begins with the default of controller.quorum.retry.backoff.ms.
var askBackoff = backoff.Backoff{First: 20 * time.Millisecond, Max: 500 * time.Millisecond}

// electionPatience is how long a request waits while the quorum has no leader. It is longer than an
// election takes, but otherwise a guess.
const electionPatience = 5 * time.Second

// ErrQuorumLost indicates that the request did not reach a controller, so nothing was done.
var ErrQuorumLost = kerr.NotController.With("There is no active controller: too few voters of the metadata quorum can be reached")

// ErrTimedOut indicates that no controller responded in time. The request may still have been
// carried out.
var ErrTimedOut = kerr.RequestTimedOut.With("no controller responded in time")

// Ask sends a request to the active controller and calls done once, from any goroutine. done
// receives the response, or ErrTimedOut when the deadline has passed.
//
// Ask resends the request if there is no controller, if the node is no longer the controller, or if
// the connection was lost before a response arrived. The request must therefore be idempotent. If
// there is no controller for longer than an election takes, the error is ErrQuorumLost.
func (u *Uplink) Ask(req kmsg.Request, deadline time.Time, done func(kmsg.Response, error)) {
	u.ask(req, time.Now().Add(electionPatience), deadline, askBackoff.First, done)
}

// ask returns ErrQuorumLost after the time patience. patience is zero once a controller may have
// received the request, in which case only the deadline applies.
func (u *Uplink) ask(req kmsg.Request, patience, deadline time.Time, pause time.Duration, done func(kmsg.Response, error)) {
	left := time.Until(deadline)
	if left <= 0 {
		done(nil, ErrTimedOut)
		return
	}
	u.opts.Controller(req, min(left, u.opts.RequestTimeout), func(m kmsg.Response, err error) {
		if err == nil && schema.ErrorCode(m) != kerr.NotController.Code {
			done(m, nil)
			return
		}
		select {
		case <-u.stop:
			done(nil, ErrTimedOut)
			return
		default:
		}
		if err != nil && !errors.Is(err, ErrNoController) && !peer.Refused(err) {
			patience = time.Time{}
		}
		if !patience.IsZero() && time.Now().After(patience) {
			done(nil, ErrQuorumLost)
			return
		}
		if time.Until(deadline) <= pause {
			done(nil, ErrTimedOut)
			return
		}
		time.AfterFunc(pause, func() { u.ask(req, patience, deadline, askBackoff.Next(pause), done) })
	})
}

// AlterPartition asks the controller to change the ISRs of any number of partitions.
func (u *Uplink) AlterPartition(topics []kmsg.AlterPartitionRequestTopic, deadline time.Time, done func(*kmsg.AlterPartitionResponse, error)) {
	req := kmsg.NewPtrAlterPartitionRequest()
	_, epoch := u.State()
	req.BrokerID, req.BrokerEpoch, req.Topics = u.opts.Registration.BrokerID, int64(epoch), topics
	u.Ask(req, deadline, func(m kmsg.Response, err error) {
		resp, ok := m.(*kmsg.AlterPartitionResponse)
		switch {
		case err != nil:
		case !ok:
			err = errors.New("the response to AlterPartition has the wrong type")
		default:
			err = kerr.ForCode(resp.ErrorCode)
		}
		done(resp, err)
	})
}
