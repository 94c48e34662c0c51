package api

import (
	"cmp"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator/streams"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// creations remembers the recent attempts to create internal topics of streams groups. Otherwise
// each heartbeat of each member would cause a request to the controller.
type creations struct {
	mu      sync.Mutex
	byTopic map[string]creation
}

type creation struct {
	retryAt time.Time
	failure string // "" while the request is under way
}

// maxCreations is the number of topics at which all attempts are forgotten. The value is a guess.
const maxCreations = 10_000

// start records an attempt for each topic that is due, and returns these topics and the failures of
// the others.
func (c *creations) start(now, retryAt time.Time, topics []kmsg.CreateTopicsRequestTopic) (due []kmsg.CreateTopicsRequestTopic, failures []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byTopic == nil || len(c.byTopic) >= maxCreations {
		c.byTopic = map[string]creation{}
	}
	for _, t := range topics {
		if last := c.byTopic[t.Topic]; !now.Before(last.retryAt) {
			due, c.byTopic[t.Topic] = append(due, t), creation{retryAt: retryAt}
		} else if last.failure != "" {
			failures = append(failures, fmt.Sprintf("%s (%s)", t.Topic, last.failure))
		}
	}
	return due, failures
}

// finish records the controller's response.
func (c *creations) finish(resp *kmsg.CreateTopicsResponse, retryAt time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, t := range resp.Topics {
		if t.ErrorCode == 0 {
			delete(c.byTopic, t.Topic)
		} else {
			c.byTopic[t.Topic] = creation{retryAt, *cmp.Or(t.ErrorMessage, kerr.Message(kerr.ForCode(t.ErrorCode)))}
		}
	}
}

// createInternalTopics asks the controller to create topics on behalf of the client, and doesn't
// wait. If they can't be created, it adds the reason to the heartbeat's status.
func (g *Groups) createInternalTopics(r *rpc.Request, clientID string, now time.Time, topics []kmsg.CreateTopicsRequestTopic, resp *kmsg.StreamsGroupHeartbeatResponse) {
	explain := func(reason string) {
		for i := range resp.Status {
			if s := &resp.Status[i]; s.StatusCode == streams.MissingInternalTopics {
				s.StatusDetail += fmt.Sprintf("; %.10000s.", reason)
			}
		}
	}
	if denied := g.notCreatable(r, topics); denied != nil {
		explain("Unauthorized to CREATE on topics " + strings.Join(denied, ", "))
		return
	}
	for _, t := range topics {
		if safeguard.HoldsName(g.Broker.Image(), t.Topic) {
			explain("Topic " + t.Topic + " was deleted and is kept: restore or purge it with highwater undelete")
			return
		}
	}
	timeout := g.Broker.Limits.RequestTimeout
	due, failures := g.creations.start(now, now.Add(timeout), topics)
	if failures != nil {
		explain("Creation failed: " + streams.Summary(failures, "more"))
	}
	if due == nil {
		return
	}
	// Keep a failure for two heartbeats, so that each member sees it.
	retryAt := now.Add(2 * time.Duration(resp.HeartbeatIntervalMillis) * time.Millisecond)
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Version, req.Topics, req.TimeoutMillis = req.MaxVersion(), due, int32(timeout.Milliseconds())
	g.Broker.Ask(Wrap(req, clientID, r.Conn), now.Add(timeout), func(got kmsg.Response, err error) {
		if err == nil {
			got, err = Unwrap(req, got.(*kmsg.EnvelopeResponse))
		}
		if err != nil {
			got = schema.ErrorResponse(req, err)
		}
		g.creations.finish(got.(*kmsg.CreateTopicsResponse), retryAt)
	})
}

// notCreatable returns the topics that the client may not create.
func (g *Groups) notCreatable(r *rpc.Request, topics []kmsg.CreateTopicsRequestTopic) (denied []string) {
	if g.Broker.Authorize.quietly(r, kmsg.ACLOperationCreate, kmsg.ACLResourceTypeCluster, clusterName) {
		return nil
	}
	for _, t := range topics {
		if !g.mayTopic(r, kmsg.ACLOperationCreate, t.Topic) {
			denied = append(denied, t.Topic)
		}
	}
	return denied
}
