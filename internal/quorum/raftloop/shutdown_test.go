package raftloop

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/quorum/raft"
)

// voters simulates two other voters that grant every vote and never become candidates. If gone is
// set, their processes have exited.
type voters struct{ gone atomic.Bool }

func (v *voters) Send(_ raft.Node, req kmsg.Request, _ time.Duration, done func(kmsg.Response, error)) {
	if v.gone.Load() {
		done(nil, raft.ErrRefused)
		return
	}
	switch m := req.(type) {
	case *kmsg.VoteRequest:
		p := kmsg.NewVoteResponseTopicPartition()
		p.LeaderID, p.LeaderEpoch, p.VoteGranted = -1, m.Topics[0].Partitions[0].CandidateEpoch, true
		r := m.ResponseKind().(*kmsg.VoteResponse)
		r.Topics = []kmsg.VoteResponseTopic{{Topic: kafka.ClusterMetadataTopic, Partitions: []kmsg.VoteResponseTopicPartition{p}}}
		done(r, nil)
	case *kmsg.EndQuorumEpochRequest:
		p := kmsg.NewEndQuorumEpochResponseTopicPartition()
		p.LeaderID, p.LeaderEpoch = m.Topics[0].Partitions[0].LeaderID, m.Topics[0].Partitions[0].LeaderEpoch
		r := m.ResponseKind().(*kmsg.EndQuorumEpochResponse)
		r.Topics = []kmsg.EndQuorumEpochResponseTopic{{Topic: kafka.ClusterMetadataTopic, Partitions: []kmsg.EndQuorumEpochResponseTopicPartition{p}}}
		done(r, nil)
	default:
		time.AfterFunc(100*time.Millisecond, func() { done(nil, ErrClosed) })
	}
}

// TestLoopShutdown tests that a leader waits at most 5 s for a successor, even if the caller allows
// more time. It should not wait at all if the other voters have stopped too.
func TestLoopShutdown(t *testing.T) {
	f := func(gone bool, most time.Duration) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			others := new(voters)
			n := startNode(t, t.TempDir(), func(o *Options) {
				set := o.QuorumVoters
				for id := range kafka.BrokerID(2) {
					set = set.With(raft.Voter{Key: raft.ReplicaKey{ID: id + 2}, Endpoints: []raft.Endpoint{{Listener: "CONTROLLER", Host: "other", Port: uint16(id + 1)}}})
				}
				o.QuorumVoters, o.Peer = set, others
			})
			for n.loop.Status().Role != raft.Leader {
				time.Sleep(10 * time.Millisecond)
			}
			others.gone.Store(gone)
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
			defer cancel()
			began := time.Now()
			n.loop.Shutdown(ctx)
			if took := time.Since(began); took > most || (!gone && took < most) {
				t.Errorf("gone %v: the shutdown took %v, want %v", gone, took, most)
			}
			began = time.Now()
			n.loop.Shutdown(ctx)
			if took := time.Since(began); took > 0 {
				t.Errorf("the second shutdown took %v", took)
			}
			n.close()
		})
	}
	f(false, 5*time.Second)
	f(true, 50*time.Millisecond)
}
