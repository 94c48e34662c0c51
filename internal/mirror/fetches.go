package mirror

import (
	"errors"
	"slices"

	"github.com/highwater/highwater/internal/kerr"
)

// FetchReaction says what follows the failed fetch of a partition.
type FetchReaction int

// The reactions.
const (
	Refetch       FetchReaction = iota // the consumer tries again by itself
	RefreshTopics                      // the topic may be deleted, or created again
	FindGap                            // the session ends, and Resume compares the position with the log
	PauseRefused                       // the partition pauses, and the error is reported
	PauseDamaged                       // the same, with DamageAdvice
)

// ErrTruncated means that the consumer has detected a truncation of the log (KIP-320).
var ErrTruncated = errors.New("the log is truncated")

// FetchFailed decides about the error of a partition in a fetch. It is a kerr.Error if it comes
// from the broker. Others, except ErrTruncated, mean that a batch can't be decoded.
func FetchFailed(err error) FetchReaction {
	switch code, fromBroker := errors.AsType[*kerr.Error](err); {
	case isAny(err, ErrTruncated, kerr.OffsetOutOfRange):
		return FindGap
	case isAny(err, kerr.UnknownTopicID, kerr.UnknownTopicOrPartition, kerr.InconsistentTopicID):
		return RefreshTopics
	case !fromBroker || errors.Is(err, kerr.CorruptMessage):
		return PauseDamaged
	case code.Retriable:
		return Refetch
	}
	return PauseRefused
}

func isAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}
