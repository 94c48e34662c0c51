package zkbroker

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/schema"
)

// bed has broker 1 in ZooKeeper mode, the brokers 2 and 3 in KRaft mode, and the topic a.
type bed struct {
	*testing.T
	*Sender
	log *metadata.Delta
	now time.Time
}

func zkBroker(epoch int64) schema.Record {
	return &schema.RegisterBrokerRecord{BrokerID: 1, BrokerEpoch: epoch, IsMigratingZkBroker: true,
		EndPoints: []schema.RegisterBrokerRecordBrokerEndpoint{{Name: "PLAINTEXT", Host: "host", Port: 9001}}}
}

func newBed(t *testing.T) *bed {
	b := &bed{t, NewSender(3001, "PLAINTEXT"), metadatatest.NewDelta(t), time.Unix(1, 0)}
	b.publish(zkBroker(101), metadatatest.Topic(1, "a"), metadatatest.Partition(1, 0, 1, 2), metadatatest.Partition(1, 1, 2, 3))
	b.expect("metadata 0 live [1 2 3] a-0>1 a-1>2", "leaders 2 a-0>1", "metadata 2 live [1 2 3] a-0>1 a-1>2")
	return b
}

func (b *bed) publish(records ...schema.Record) {
	metadatatest.Replay(b, b.log, records...)
	image, _ := b.log.Apply()
	b.Publish(image, 7)
}

func show(req kmsg.Request) (s string) {
	switch q := req.(type) {
	case *kmsg.StopReplicaRequest:
		s = "stop"
		for _, t := range q.Topics {
			for _, p := range t.PartitionStates {
				s += fmt.Sprintf(" %s-%d@%d", t.Topic, p.Partition, p.LeaderEpoch)
			}
		}
	case *kmsg.LeaderAndISRRequest:
		s = fmt.Sprint("leaders ", q.Type)
		for _, t := range q.TopicStates {
			for _, p := range t.PartitionStates {
				s += fmt.Sprintf(" %s-%d>%d", t.Topic, p.Partition, p.Leader)
			}
		}
	case *kmsg.UpdateMetadataRequest:
		var kind byte
		var live []int32
		q.UnknownTags.Each(func(_ uint32, v []byte) { kind = v[0] })
		for _, n := range q.LiveBrokers {
			live = append(live, n.ID)
		}
		s = fmt.Sprint("metadata ", kind, " live ", live)
		for _, t := range q.TopicStates {
			for _, p := range t.PartitionStates {
				s += fmt.Sprintf(" %s-%d>%d", t.Topic, p.Partition, p.Leader) + strings.Repeat("!", len(p.OfflineReplicas))
			}
		}
	}
	return s
}

// expect answers all requests.
func (b *bed) expect(want ...string) {
	b.Helper()
	var got []string
	for next := b.Next(b.now); len(next) > 0; next = b.Next(b.now) {
		got = append(got, show(next[0].Body))
		b.Answered(b.now, next[0], next[0].Body.ResponseKind(), nil)
	}
	if !slices.Equal(got, want) {
		b.Errorf("sent\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func move(partition, leader int32, replicas ...int32) schema.Record {
	r := schema.NewPartitionChangeRecord()
	r.TopicID, r.PartitionID, r.Leader, r.Replicas, r.ISR = metadatatest.TopicID(1), partition, leader, replicas, replicas
	return r
}

var again = []schema.Record{&schema.RemoveTopicRecord{TopicID: metadatatest.TopicID(1)}, metadatatest.Topic(2, "a"), metadatatest.Partition(2, 0, 1)}

func TestRounds(t *testing.T) {
	f := func(records []schema.Record, want ...string) {
		t.Helper()
		b := newBed(t)
		b.publish(records...)
		b.expect(want...)
	}
	f([]schema.Record{&schema.NoOpRecord{}})
	f([]schema.Record{move(1, 3, 2, 3)}, "metadata 1 live [1 2 3] a-1>3")
	f([]schema.Record{move(0, 2, 1, 2)}, "leaders 1 a-0>2", "metadata 1 live [1 2 3] a-0>2")
	f([]schema.Record{move(0, 2, 2, 3)}, "stop a-0@1", "metadata 1 live [1 2 3] a-0>2")
	f([]schema.Record{&schema.FenceBrokerRecord{ID: 3, Epoch: 103}}, "metadata 1 live [1 2]", "metadata 1 live [1 2] a-0>1 a-1>2!")
	f([]schema.Record{&schema.FenceBrokerRecord{ID: 1, Epoch: 101}, move(0, 2, 1, 2)})
	f(again, "stop a-0@-2", "metadata 1 live [1 2 3] a-0>-2 a-1>-2", "leaders 1 a-0>1", "metadata 1 live [1 2 3] a-0>1")
}

// TestNewTopicIsNeverStopped restarts a broker at each point of a round that replaces a topic.
func TestNewTopicIsNeverStopped(t *testing.T) {
	for n := range 4 {
		b := newBed(t)
		b.publish(again...)
		lost := b.Next(b.now)[0]
		for range n {
			b.Answered(b.now, lost, lost.Body.ResponseKind(), nil)
			lost = b.Next(b.now)[0]
		}
		b.publish(zkBroker(200))
		b.Answered(b.now, lost, nil, kerr.NetworkException)
		want := []string{"metadata 0 live [1 2 3] a-0>1", "leaders 2 a-0>1", "metadata 2 live [1 2 3] a-0>1"}
		if n == 0 {
			want = append([]string{"stop a-0@-2", "metadata 1 live [1 2 3] a-0>-2 a-1>-2"}, want...)
		}
		b.expect(want...)
	}
}

func TestRetry(t *testing.T) {
	b := newBed(t)
	b.publish(zkBroker(200))
	first := b.Next(b.now)[0]
	b.Answered(b.now, first, first.Body.ResponseKind(), nil)
	b.Answered(b.now, b.Next(b.now)[0], &kmsg.LeaderAndISRResponse{ErrorCode: kerr.UnknownServerError.Code}, nil)
	b.expect()
	if failing := maps.Collect(b.Failing()); failing[kafka.BrokerID(1)] == nil || !b.Sender.Deadline().After(b.now) {
		t.Errorf("failing %v, deadline %v", failing, b.Sender.Deadline())
	}
	b.now = b.Sender.Deadline()
	b.expect("leaders 1 a-0>1", "metadata 2 live [1 2 3] a-0>1 a-1>2")
	if failing := maps.Collect(b.Failing()); len(failing) > 0 {
		t.Errorf("failing %v", failing)
	}
}

func TestRestartedBrokerWaitsForNoOldAnswer(t *testing.T) {
	b := newBed(t)
	b.publish(move(0, 2, 1, 2))
	unanswered := b.Next(b.now)[0]
	b.publish(zkBroker(200))
	next := b.Next(b.now)
	if unanswered.First || len(next) != 1 || !next[0].First {
		t.Fatalf("%+v, and then %+v", unanswered, next)
	}
	b.Answered(b.now, unanswered, nil, kerr.NetworkException)
	b.Answered(b.now, next[0], next[0].Body.ResponseKind(), nil)
	b.expect("leaders 2 a-0>2", "metadata 2 live [1 2 3] a-0>2 a-1>2")
}

func TestNewProcessGetsNoOldImage(t *testing.T) {
	for _, r := range []schema.Record{zkBroker(102), &schema.FenceBrokerRecord{ID: 1, Epoch: 101}} {
		b := newBed(t)
		b.publish(move(0, 1, 1))
		metadatatest.Replay(b, b.log, r)
		image, _ := b.log.Apply()
		b.SetNewest(image)
		b.expect()
	}
}

// A broker may have obeyed a request that fails.
func TestFailedStateIsNotRepeated(t *testing.T) {
	b, alone := newBed(t), move(0, 1, 1, 2).(*schema.PartitionChangeRecord)
	alone.ISR = []int32{1}
	b.publish(alone)
	f := func(resp kmsg.Response, err error, pause time.Duration) {
		t.Helper()
		b.Answered(b.now, b.Next(b.now)[0], resp, err)
		if got := b.Repeats(b.image); len(got) != 1 || !b.Sender.Deadline().IsZero() || b.Next(b.now.Add(time.Hour)) != nil {
			t.Fatalf("repeats %v, deadline %v", got, b.Sender.Deadline())
		}
		b.publish(alone)
		b.now = b.now.Add(pause)
		if !b.Sender.Deadline().Equal(b.now) {
			t.Fatalf("the deadline is %v, want %v", b.Sender.Deadline(), b.now)
		}
		b.Answered(b.now, b.Next(b.now)[0], new(kmsg.UpdateMetadataResponse), nil)
	}
	f(nil, kerr.NetworkException, retryBackoff.First)
	f(&kmsg.LeaderAndISRResponse{ErrorCode: kerr.UnknownServerError.Code}, nil, 2*retryBackoff.First)
	b.expect("leaders 1 a-0>1", "metadata 2 live [1 2 3] a-0>1 a-1>2")
}

// Between two claims, ZooKeeper's controller may have sent the state that the log has reached too.
func TestNewClaimRepeatsNoUnsentState(t *testing.T) {
	b, alone := newBed(t), move(0, 1, 1, 2).(*schema.PartitionChangeRecord)
	alone.ISR = []int32{1}
	publishNextEpoch := func() {
		metadatatest.Replay(b, b.log, alone)
		image, _ := b.log.Apply()
		b.Publish(image, 9)
	}
	publishNextEpoch()
	if got := b.Repeats(b.image); len(got) != 1 {
		t.Errorf("repeats %v", got)
	}
	b.expect()
	publishNextEpoch()
	b.expect("metadata 0 live [1 2 3] a-0>1 a-1>2", "leaders 2 a-0>1", "metadata 2 live [1 2 3] a-0>1 a-1>2")
}

func TestFullISRIsRepeated(t *testing.T) {
	b := newBed(t)
	b.publish(move(0, 1, 1, 2))
	b.Answered(b.now, b.Next(b.now)[0], nil, kerr.NetworkException)
	b.now = b.Sender.Deadline()
	b.expect("leaders 1 a-0>1", "metadata 1 live [1 2 3] a-0>1")
}

func TestRestartedBrokerInheritsNoPause(t *testing.T) {
	b := newBed(t)
	b.publish(move(0, 2, 1, 2))
	b.Answered(b.now, b.Next(b.now)[0], nil, kerr.NetworkException)
	b.publish(zkBroker(200))
	b.expect("metadata 0 live [1 2 3] a-0>2 a-1>2", "leaders 2 a-0>2", "metadata 2 live [1 2 3] a-0>2 a-1>2")
}
