package candidacy

import (
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
)

// The order of the reports must not depend on that of a map.
func TestLackingIsSorted(t *testing.T) {
	var want []kafka.TopicIDPartition
	for i := range 20 {
		want = append(want, kafka.TopicIDPartition{TopicID: metadatatest.TopicID(1 + i/5), Partition: int32(i % 5)})
	}
	var l Ledger
	for _, key := range slices.Backward(want) {
		l.BeginLack(key, 9)
	}
	l.BeginProbation(kafka.TopicIDPartition{TopicID: metadatatest.TopicID(9)}, true)
	if got := l.Lacking(); !slices.Equal(got, want) {
		t.Errorf("got %v", got)
	}
}
