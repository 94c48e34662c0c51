package api

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
)

// startOffsets is a ShareStates for one group. Every partition ends at offset 100.
type startOffsets struct {
	stored map[startKey]kafka.Offset
	code   int16 // fails all changes
}

type startKey struct {
	topic     kafka.TopicID
	partition int32
}

func newStartOffsets() *startOffsets { return &startOffsets{stored: map[startKey]kafka.Offset{}} }

func (s *startOffsets) Initialize(req *kmsg.InitializeShareGroupStateRequest, done func(*kmsg.InitializeShareGroupStateResponse)) {
	resp := new(kmsg.InitializeShareGroupStateResponse)
	for _, t := range req.Topics {
		x := kmsg.InitializeShareGroupStateResponseTopic{TopicID: t.TopicID}
		for _, p := range t.Partitions {
			if s.code == 0 {
				s.stored[startKey{t.TopicID, p.Partition}] = p.StartOffset
			}
			x.Partitions = append(x.Partitions, kmsg.InitializeShareGroupStateResponseTopicPartition{Partition: p.Partition, ErrorCode: s.code})
		}
		resp.Topics = append(resp.Topics, x)
	}
	done(resp)
}

func (s *startOffsets) Delete(req *kmsg.DeleteShareGroupStateRequest, done func(*kmsg.DeleteShareGroupStateResponse)) {
	resp := new(kmsg.DeleteShareGroupStateResponse)
	for _, t := range req.Topics {
		x := kmsg.DeleteShareGroupStateResponseTopic{TopicID: t.TopicID}
		for _, p := range t.Partitions {
			if s.code == 0 {
				delete(s.stored, startKey{t.TopicID, p.Partition})
			}
			x.Partitions = append(x.Partitions, kmsg.DeleteShareGroupStateResponseTopicPartition{Partition: p.Partition, ErrorCode: s.code})
		}
		resp.Topics = append(resp.Topics, x)
	}
	done(resp)
}

func (s *startOffsets) ReadSummary(req *kmsg.ReadShareGroupStateSummaryRequest, done func(*kmsg.ReadShareGroupStateSummaryResponse)) {
	resp := new(kmsg.ReadShareGroupStateSummaryResponse)
	for _, t := range req.Topics {
		x := kmsg.ReadShareGroupStateSummaryResponseTopic{TopicID: t.TopicID}
		for _, p := range t.Partitions {
			x.Partitions = append(x.Partitions, kmsg.ReadShareGroupStateSummaryResponseTopicPartition{Partition: p.Partition, StartOffset: s.stored[startKey{t.TopicID, p.Partition}]})
		}
		resp.Topics = append(resp.Topics, x)
	}
	done(resp)
}

func (*startOffsets) EndOffsets(partitions []kafka.TopicPartition, done func([]kafka.Offset, []error)) {
	done(slices.Repeat([]kafka.Offset{100}, len(partitions)), make([]error, len(partitions)))
}

// enableGroupProtocols turns on consumer groups, share groups and streams groups.
func (w *world) enableGroupProtocols() {
	for _, name := range []string{metadata.GroupVersionFeature, metadata.ShareVersionFeature, metadata.StreamsVersionFeature} {
		w.apply(&schema.FeatureLevelRecord{Name: name, FeatureLevel: 1})
	}
}

// TestShareGroupOffsetRequests sets and deletes offsets while the share coordinators fail at times.
func TestShareGroupOffsetRequests(t *testing.T) {
	w, g, _ := newGroups(t)
	state := newStartOffsets()
	w.ShareStates = state
	f := func(key kmsg.Key, body, want string, stored int) {
		t.Helper()
		if got := w.route(g.Routes(), key, body); !strings.Contains(got, want) || len(state.stored) != stored {
			t.Errorf("%s: %s and %d partitions, want %s and %d", key.Name(), got, len(state.stored), want, stored)
		}
	}
	const offsets = `{"GroupID":"g","Topics":[{"Topic":"a","Partitions":[{"Partition":1,"StartOffset":7}]},{"Topic":"b","Partitions":[{}]}]}`
	const topic, whole = `{"GroupID":"g","Topics":[{"Topic":"b"}]}`, `{"Groups":["g"]}`
	f(kmsg.AlterShareGroupOffsets, offsets, `"ErrorCode":35`, 0)
	w.enableGroupProtocols()
	f(kmsg.AlterShareGroupOffsets, offsets, `"Topic":"b"`, 2)
	f(kmsg.DescribeShareGroupOffsets, `{"Version":1,"Groups":[{"GroupID":"g"}]}`, `"Lag":93`, 2)

	state.code = kerr.CoordinatorNotAvailable.Code
	f(kmsg.AlterShareGroupOffsets, offsets, `"ErrorCode":15`, 2)
	f(kmsg.DeleteShareGroupOffsets, topic, `"ErrorCode":15`, 2)
	f(kmsg.DeleteGroups, whole, `"ErrorCode":15`, 2)

	state.code = 0
	f(kmsg.DeleteShareGroupOffsets, topic, `"Topic":"b"`, 1)
	f(kmsg.DeleteShareGroupOffsets, topic, `no offset information`, 1)
	f(kmsg.DeleteGroups, whole, `"Group":"g"`, 0)
	f(kmsg.DeleteGroups, whole, `"ErrorCode":69`, 0)
}

// unevenOffsets is a startOffsets whose coordinator for partition 1 can be unavailable, and whose
// deletions wait until the test continues them.
type unevenOffsets struct {
	*startOffsets
	failing  bool
	deletion func()
}

func (s *unevenOffsets) Initialize(req *kmsg.InitializeShareGroupStateRequest, done func(*kmsg.InitializeShareGroupStateResponse)) {
	s.startOffsets.Initialize(req, func(resp *kmsg.InitializeShareGroupStateResponse) {
		if s.failing {
			delete(s.stored, startKey{resp.Topics[0].TopicID, 1})
			resp.Topics[0].Partitions[1].ErrorCode = kerr.CoordinatorNotAvailable.Code
		}
		done(resp)
	})
}

func (s *unevenOffsets) Delete(req *kmsg.DeleteShareGroupStateRequest, done func(*kmsg.DeleteShareGroupStateResponse)) {
	s.deletion = func() { s.startOffsets.Delete(req, done) }
}

const (
	alterBoth = `{"GroupID":"g","Topics":[{"Topic":"a","Partitions":[{"Partition":0,"StartOffset":7},{"Partition":1,"StartOffset":7}]}]}`
	joinShare = `{"GroupID":"g","MemberID":"m","SubscribedTopicNames":["a"]}`
)

// TestShareOffsetsPartlySet tests that an offset reported as set survives the first member.
func TestShareOffsetsPartlySet(t *testing.T) {
	w, g, _ := newGroups(t)
	state := &unevenOffsets{startOffsets: newStartOffsets(), failing: true}
	w.ShareStates = state
	w.enableGroupProtocols()
	if got := errorCodes(w.route(g.Routes(), kmsg.AlterShareGroupOffsets, alterBoth)); got != "0 0 15" {
		t.Fatalf("codes %s", got)
	}
	state.failing = false
	w.route(g.Routes(), kmsg.ShareGroupHeartbeat, joinShare)
	if a := w.Image().Topic("a"); state.stored[startKey{a.ID, 0}] != 7 || len(state.stored) != a.Len() {
		t.Errorf("the group starts at %v", state.stored)
	}
}

// TestShareMemberJoinsDuringDeletion tests that a slow deletion can't remove the state that was
// created for a new member. The group would never create it again.
func TestShareMemberJoinsDuringDeletion(t *testing.T) {
	w, g, _ := newGroups(t)
	state := &unevenOffsets{startOffsets: newStartOffsets()}
	w.ShareStates = state
	w.enableGroupProtocols()
	w.route(g.Routes(), kmsg.AlterShareGroupOffsets, alterBoth)
	w.route(g.Routes(), kmsg.DeleteShareGroupOffsets, `{"GroupID":"g","Topics":[{"Topic":"a"}]}`)
	w.route(g.Routes(), kmsg.ShareGroupHeartbeat, joinShare)
	state.deletion()
	w.route(g.Routes(), kmsg.ShareGroupHeartbeat, joinShare)
	if len(state.stored) != w.Image().Topic("a").Len() {
		t.Errorf("the group starts at %v", state.stored)
	}
}

// TestDescribeManyShareOffsets tests that the limit applies to all groups of a request together.
func TestDescribeManyShareOffsets(t *testing.T) {
	w, g, _ := newGroups(t)
	w.ShareStates = newStartOffsets()
	w.enableGroupProtocols()
	x := kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: "g", Topics: []sharedTopic{{Topic: "a", Partitions: make([]int32, 150_000)}}}
	req := &kmsg.DescribeShareGroupOffsetsRequest{Version: 1, Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{x, x}}
	got := call(w, g.DescribeShareGroupOffsets, req, kmsg.NewPtrDescribeShareGroupOffsetsResponse()).Groups
	if got[0].ErrorCode != 0 || got[1].ErrorCode != kerr.InvalidRequest.Code || len(got[1].Topics) > 0 {
		t.Errorf("codes %d and %d, %d topics", got[0].ErrorCode, got[1].ErrorCode, len(got[1].Topics))
	}
}
