package client

import (
	"context"
	"errors"
	"time"

	fkerr "github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/duration"
)

// shareMember keeps a ShareConsumer in its group. Its goroutine goes on while the tool is busy.
type shareMember struct {
	client           *kgo.Client
	group, id, topic string
	rack             *string
	// news has the latest assignment or error that the consumer hasn't seen.
	news chan membership

	coordinator *kgo.Broker // nil if unknown
	epoch       int32
	asked       bool // a coordinator may know this member
}

type membership struct {
	assigned []kmsg.ShareGroupHeartbeatResponseAssignmentTopicPartition
	err      error
}

// run sends heartbeats until ctx ends, or the group refuses this member.
func (m *shareMember) run(ctx context.Context) {
	for failures := 0; ; {
		resp, err := m.heartbeat(ctx, m.epoch)
		pause := shareBackoff.Pause(failures)
		failures++
		switch {
		case err == nil:
			m.epoch, failures = resp.MemberEpoch, 0
			pause = max(duration.Millis(int64(resp.HeartbeatIntervalMillis)), time.Millisecond)
			if resp.Assignment != nil {
				m.report(membership{assigned: resp.Assignment.TopicPartitions})
			}
		case errors.Is(err, fkerr.UnknownMemberID), errors.Is(err, fkerr.FencedMemberEpoch), m.epoch > 0 && errors.Is(err, fkerr.GroupIDNotFound):
			m.epoch = 0
			m.report(membership{})
		default:
			if final := pollError(kgo.FetchError{Topic: m.topic, Partition: -1, Err: err}); final != nil {
				if resp != nil && resp.ErrorMessage != nil { // such as that the group has another type
					final = CodeError(resp.ErrorCode, resp.ErrorMessage)
				}
				m.report(membership{err: final})
				return
			}
			m.coordinator = nil
		}
		if Sleep(ctx, pause) != nil {
			return
		}
	}
}

func (m *shareMember) report(latest membership) {
	select {
	case <-m.news:
	default:
	}
	m.news <- latest
}

// heartbeat always names the topic. The response then has the assignment, even if an earlier one
// was lost.
func (m *shareMember) heartbeat(ctx context.Context, epoch int32) (*kmsg.ShareGroupHeartbeatResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, sharePatience)
	defer cancel()
	if m.coordinator == nil {
		resp, err := (&kmsg.FindCoordinatorRequest{CoordinatorKey: m.group}).RequestWith(ctx, m.client)
		if err == nil {
			err = fkerr.ErrorForCode(resp.ErrorCode)
		}
		if err != nil {
			return nil, err
		}
		m.coordinator = m.client.Broker(int(resp.NodeID))
	}
	m.asked = true
	req := &kmsg.ShareGroupHeartbeatRequest{GroupID: m.group, MemberID: m.id, MemberEpoch: epoch, RackID: m.rack, SubscribedTopicNames: []string{m.topic}}
	resp, err := req.RequestWith(ctx, m.coordinator)
	if err != nil {
		return nil, err
	}
	return resp, fkerr.ErrorForCode(resp.ErrorCode)
}

// leave follows the end of run. If it fails, the coordinator removes this member after the session
// timeout.
func (m *shareMember) leave(ctx context.Context) {
	if !m.asked {
		return
	}
	if _, err := m.heartbeat(ctx, -1); err != nil && m.epoch > 0 {
		m.coordinator = nil // it may have moved
		_, _ = m.heartbeat(ctx, -1)
	}
}
