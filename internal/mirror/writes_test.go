package mirror

import (
	"testing"

	"github.com/highwater/highwater/internal/kerr"
)

func TestFailureOf(t *testing.T) {
	equal(t, FailureOf(kerr.ProducerFenced), BadProducer)
	equal(t, FailureOf(kerr.MessageTooLarge), BadRecord)
	equal(t, FailureOf(kerr.TopicAuthorizationFailed), BadPartition)
}

func TestBatchLimits(t *testing.T) {
	b := make(BatchLimits)
	equal(t, b.Halve("t", 1000, 2, kerr.InvalidRecord), false)
	equal(t, b.Halve("t", 1000, 1, kerr.MessageTooLarge), false)
	equal(t, b.Halve("t", 1000, 2, kerr.MessageTooLarge), true)
	equal(t, []int{b.Of("t", 1000), b.Of("t", 100), b.Of("other", 1000)}, []int{500, 100, 1000})
}
