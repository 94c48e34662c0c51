//go:build integration

package chaos

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/highwater/highwater/internal/log/logfile"
)

// A power failure keeps a new log's records, but not its partition.metadata. The topic is deleted
// and created again while the broker is down, and gets as many records.
func TestNewTopicAdoptsNoOldRecords(t *testing.T) {
	t.Parallel()
	const topic = "plain"
	k := newKeyed(t)
	fill := func() {
		k.topics = nil
		k.add([]string{topic}, []int32{1, 2, 3})
		k.plain.PurgeTopicsFromClient(topic)
		k.write(1)
	}
	fill()
	k.until(k.Nodes, k.topics, k.hasValues)

	n := k.Nodes[2]
	k.must(n.Kill())
	k.must(os.Truncate(filepath.Join(n.Data(), topic+"-0", logfile.PartitionMetadataFile), 0))
	k.must(logfile.UnlessNotExist(os.Remove(filepath.Join(n.Data(), logfile.RecoveryPointsFile))))
	k.await(2)
	_, err := k.admin.DeleteTopic(t.Context(), topic)
	k.must(err)
	fill()

	k.Start(n)
	k.await(3)
	k.until(k.Nodes, k.topics, k.hasValues)
}
