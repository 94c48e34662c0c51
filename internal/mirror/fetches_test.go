package mirror

import (
	"io"
	"testing"

	"github.com/highwater/highwater/internal/kerr"
)

func TestFetchFailed(t *testing.T) {
	equal(t, FetchFailed(kerr.NotLeaderOrFollower), Refetch)
	equal(t, FetchFailed(kerr.UnknownTopicID), RefreshTopics)
	equal(t, FetchFailed(kerr.OffsetOutOfRange), FindGap)
	equal(t, FetchFailed(ErrTruncated), FindGap)
	equal(t, FetchFailed(kerr.TopicAuthorizationFailed), PauseRefused)
	equal(t, FetchFailed(kerr.CorruptMessage), PauseDamaged) // although Kafka calls it retriable
	equal(t, FetchFailed(io.ErrUnexpectedEOF), PauseDamaged)
}
