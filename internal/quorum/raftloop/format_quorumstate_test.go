package raftloop

import (
	"reflect"
	"regexp"
	"slices"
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

// A damaged name must not look like a field with its default: the node would forget its vote.
func TestQuorumStateWithDamagedName(t *testing.T) {
	for version := range int16(2) {
		good := AppendQuorumState(nil, raft.Election{KRaftVersion: version})
		if _, err := ParseQuorumState(good); err != nil {
			t.Fatal(err)
		}
		for _, name := range regexp.MustCompile(`\w+":`).FindAllIndex(good, -1) {
			bad := slices.Clone(good)
			bad[name[0]] ^= 1
			if _, err := ParseQuorumState(bad); err == nil {
				t.Errorf("accepted %s", bad)
			}
		}
	}
}
