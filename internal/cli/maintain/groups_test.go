package maintain

import (
	"fmt"
	"io"
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/insight/lag"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// No broker lists the groups of an offline coordinator, but they may well have unread records.
func TestGroupsOfOfflineCoordinatorAreMissing(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t, "offsets.topic.num.partitions=2")
	v.CreateHalfOffline(kafka.ConsumerOffsetsTopic)
	admin, err := client.NewAdmin(t.Context(), io.Discard, []client.Property{{Key: "bootstrap.servers", Value: v.Addr}})
	must.Succeed(t, err)
	reader := clusterview.Reader{Links: client.NewLinks(admin)}
	defer reader.Close()
	wait.For(t, "a note in the preview", func() error {
		if _, notes := reader.GroupsForPreview(); !slices.Contains(notes, lag.CoordinatorOffline) {
			return fmt.Errorf("the notes are %q", notes)
		}
		return nil
	})
	for name, offline := range map[string]bool{"a": true, "b": false} {
		groups, err := reader.ReadGroups(lag.Query{Groups: []string{name}})
		must.Succeed(t, err)
		if slices.Contains(groups.Missing, lag.CoordinatorOffline) != offline {
			t.Errorf("group %s: %q", name, groups.Missing)
		}
	}
}
