package kafka

import (
	"testing"

	"github.com/highwater/highwater/internal/java"
)

func TestCoordinatorPartition(t *testing.T) {
	// Recorded from Kafka: String.hashCode, and the partition of __consumer_offsets out of 50.
	for _, c := range []struct {
		name      string
		hash      int32
		partition int32
	}{
		{"", 0, 0},
		{"a", 97, 47},
		{"my-group", -1906497762, 12},
		{"polygenelubricants", -1 << 31, 0}, // Kafka's Utils.abs returns 0 for it
		{"größe", 98762257, 7},
		{"日本語\U0001fab5", -857043442, 42},
	} {
		if got := java.Hash(c.name); got != c.hash {
			t.Errorf("java.Hash(%q) is %d, want %d", c.name, got, c.hash)
		}
		if got := CoordinatorPartition(c.name, 50); got != c.partition {
			t.Errorf("partition of %q is %d, want %d", c.name, got, c.partition)
		}
	}
}
