package shareloop

import (
	"errors"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator/share"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/peer"
)

// clusterImage has topic a with three partitions and a state topic, all led by broker 2.
func clusterImage(t *testing.T, more ...schema.Record) *metadata.Image {
	d := metadatatest.NewDelta(t)
	metadatatest.Replay(t, d, metadatatest.Topic(1, "a"), metadatatest.Topic(2, kafka.ShareGroupStateTopic), metadatatest.Partition(2, 0, 2))
	for i := range int32(3) {
		metadatatest.Replay(t, d, metadatatest.Partition(1, i, 2))
	}
	metadatatest.Replay(t, d, more...)
	image, _ := d.Apply()
	return image
}

// elsewhere is a broker without shards.
type elsewhere struct{ Shards }

func (elsewhere) PartitionIn(*metadata.Topic, string) int32 { return 0 }

func item(partition int32) share.Item {
	return share.Item{Key: share.Key{Group: "g", Topic: metadatatest.TopicID(1), Partition: partition}}
}

// TestBatching tests that calls collect while a request is in flight, one per partition.
func TestBatching(t *testing.T) {
	image, finished := clusterImage(t), 0
	var sizes []int
	var responses []func()
	s := NewStates(Options{ID: 1, Shards: elsewhere{}, Image: func() *metadata.Image { return image }, Send: func(_ kafka.BrokerID, req kmsg.Request, done func(kmsg.Response, error)) {
		items := share.RequestItems(req)
		sizes = append(sizes, len(items))
		responses = append(responses, func() { done(share.Response(kmsg.WriteShareGroupState, items), nil) })
	}})
	for _, partition := range []int32{0, 1, 2, 1, 0} {
		s.Do(kmsg.WriteShareGroupState, item(partition), func(got share.Item) {
			if got.Err == nil && got.Partition == partition {
				finished++
			}
		})
	}
	for i := 0; i < len(responses); i++ {
		responses[i]()
	}
	if !slices.Equal(sizes, []int{1, 3, 1}) || finished != 5 || len(s.waiting) > 0 {
		t.Errorf("requests of %v partitions; %d calls finished, %v wait", sizes, finished, s.waiting)
	}
}

// TestRepeatedSummaries tests that a client can't cause one request after another by repeating a
// partition.
func TestRepeatedSummaries(t *testing.T) {
	image, finished := clusterImage(t), 0
	var responses []func()
	s := NewStates(Options{ID: 1, Shards: elsewhere{}, Image: func() *metadata.Image { return image }, Send: func(_ kafka.BrokerID, req kmsg.Request, done func(kmsg.Response, error)) {
		responses = append(responses, func() { done(share.Response(kmsg.ReadShareGroupStateSummary, share.RequestItems(req)), nil) })
	}})
	for range 1000 {
		s.Do(kmsg.ReadShareGroupStateSummary, item(0), func(got share.Item) {
			if got.Err == nil {
				finished++
			}
		})
	}
	for i := 0; i < len(responses); i++ {
		responses[i]()
	}
	if len(responses) != 2 || finished != 1000 {
		t.Errorf("%d requests; %d calls finished", len(responses), finished)
	}
}

func TestRetries(t *testing.T) {
	// The coordinator responds with failure until the outage is over.
	f := func(partition int32, failure error, outage time.Duration, want error) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			image, began, result := clusterImage(t), time.Now(), make(chan error, 1)
			s := NewStates(Options{ID: 1, Shards: elsewhere{}, Image: func() *metadata.Image { return image }, Send: func(_ kafka.BrokerID, req kmsg.Request, done func(kmsg.Response, error)) {
				items := share.RequestItems(req)
				if time.Since(began) < outage {
					items[0].Err = failure
				}
				if errors.Is(items[0].Err, io.EOF) {
					done(nil, io.EOF)
				} else {
					done(share.Response(kmsg.ReadShareGroupState, items), nil)
				}
			}})
			s.Do(kmsg.ReadShareGroupState, item(partition), func(got share.Item) { result <- got.Err })
			if got := <-result; !errors.Is(got, want) {
				t.Errorf("%v for %v: got %v, want %v", failure, outage, got, want)
			}
		})
	}
	f(0, kerr.NotCoordinator, 10*time.Second, nil)
	f(0, io.EOF, 10*time.Second, nil)
	f(0, io.EOF, time.Minute, kerr.CoordinatorNotAvailable)
	f(0, kerr.UnknownTopicOrPartition, time.Second, nil)
	f(3, kerr.UnknownTopicOrPartition, time.Second, kerr.UnknownTopicOrPartition)
	f(0, kerr.FencedLeaderEpoch, time.Second, kerr.FencedLeaderEpoch)
}

func TestEndOffsetsFollowLeader(t *testing.T) {
	image, change := clusterImage(t), schema.NewPartitionChangeRecord()
	change.TopicID, change.PartitionID, change.Leader = metadatatest.TopicID(1), 0, 3
	s := NewStates(Options{Image: func() *metadata.Image { return image }, Send: func(to kafka.BrokerID, _ kmsg.Request, done func(kmsg.Response, error)) {
		if to == 2 {
			image = clusterImage(t, change)
			done(nil, peer.ErrReplaced)
			return
		}
		partitions := []kmsg.ListOffsetsResponseTopicPartition{{Offset: 7}}
		done(&kmsg.ListOffsetsResponse{Topics: []kmsg.ListOffsetsResponseTopic{{Topic: "a", Partitions: partitions}}}, nil)
	}})
	var got []kafka.Offset
	s.EndOffsets([]kafka.TopicPartition{{Topic: "a"}}, func(offsets []kafka.Offset, _ []error) { got = offsets })
	if !slices.Equal(got, []kafka.Offset{7}) {
		t.Errorf("offsets: %v", got)
	}
}
