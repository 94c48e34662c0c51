package admin

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/cli/clitest"
)

func TestElectionForWholeTopic(t *testing.T) {
	v := clitest.Start(t, "num.partitions=2")
	v.Create("t")
	v.Create("other")
	f := func(kind, topic string, wantStatus int, want string) {
		t.Helper()
		status, out := v.Run(t.Context(), RunLeaderElection, nil, "--election-type", kind, "--topic", topic)
		if status != wantStatus || !strings.Contains(out, want) {
			t.Errorf("%s for %s ended with %d and printed\n%s", kind, topic, status, out)
		}
	}
	f("preferred", "t", 0, "Valid replica already elected for partitions t-0, t-1\n")
	f("preferred", "none", 1, "UnknownTopicOrPartitionException")
	f("unclean", "t", 1, "Missing required option(s): partition\n")
}
