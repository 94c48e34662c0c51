package candidacy

import (
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
)

// withLeaders returns an image with a partition of the topic a for each leader, and a Leaderless
// that has them all.
func withLeaders(t *testing.T, leaders ...kafka.BrokerID) (*metadata.Image, *Leaderless) {
	d, l := metadatatest.NewDelta(t), new(Leaderless)
	metadatatest.Replay(t, d, metadatatest.Topic(1, "a"))
	for i, leader := range leaders {
		p := metadatatest.Partition(1, int32(i), 1, 2)
		p.Leader = int32(leader)
		metadatatest.Replay(t, d, p)
		l.Add(kafka.TopicPartition{Topic: "a", Partition: int32(i)})
	}
	image, _ := d.Apply()
	return image, l
}

func TestLeaderless(t *testing.T) {
	image, l := withLeaders(t, nobody, 2, nobody, nobody)
	l.Add(kafka.TopicPartition{Topic: "deleted"})
	f := func(id kafka.BrokerID, end kafka.Offset, wantChanged bool, want ...int32) {
		t.Helper()
		report, changed := l.Report(image, id, func(tp kafka.TopicPartition) (kafka.Offset, []extension.EpochEnd, bool) {
			return end, nil, tp.Partition != 2
		})
		var got []int32
		for _, e := range extension.ParseLogEnds(report) {
			if e.End == end {
				got = append(got, e.Partition)
			}
		}
		if changed != wantChanged || !slices.Equal(got, want) {
			t.Errorf("partitions %v, changed %t", got, changed)
		}
	}
	f(1, 7, true, 0, 3)
	f(1, 7, false, 0, 3)
	f(1, 8, true, 0, 3)
	f(3, 8, true) // it has no replicas
	if len(l.partitions) > 0 {
		t.Errorf("remembered: %v", l.partitions)
	}
}

func TestLeaderlessReportIsBounded(t *testing.T) {
	n := extension.MaxLogEndsBytes / len(kafka.TopicID{})
	image, l := withLeaders(t, slices.Repeat(ids{nobody}, n)...)
	report, _ := l.Report(image, 1, func(kafka.TopicPartition) (kafka.Offset, []extension.EpochEnd, bool) { return 7, nil, true })
	if len(report) > extension.MaxLogEndsBytes || len(report) < extension.MaxLogEndsBytes/2 {
		t.Errorf("%d bytes", len(report))
	}
}
