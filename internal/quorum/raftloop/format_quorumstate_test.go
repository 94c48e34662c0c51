package raftloop

import (
	"reflect"
	"testing"

	"github.com/highwater/highwater/internal/quorum/raft"
)

// TestQuorumStateOwnFields writes and reads the fields that Kafka doesn't have.
func TestQuorumStateOwnFields(t *testing.T) {
	want := raft.Election{Epoch: 3, KRaftVersion: 1, Joined: true, CatchingUp: true, Committed: 7}
	if got, err := ParseQuorumState(AppendQuorumState(nil, want)); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("read %+v, %v; want %+v", got, err, want)
	}
}
