//go:build integration

package chaos

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/wait"
)

// The leader of a compacted topic stops while a new replica copies it. A throttle lets each leader
// send only one response.
func TestFirstCopyBeginsAgain(t *testing.T) {
	t.Parallel()
	const topic = "compact"
	k := newKeyed(t, "replica.fetch.max.bytes=5000", "replication.quota.window.num=1000")
	k.add([]string{topic}, []int32{1, 2}, "leader.replication.throttled.replicas=*")
	k.write(10)
	k.until(k.Nodes[:2], k.topics, k.isCompacted)
	throttle := func(rate string) {
		k.awaitTool("configs --alter --entity-type brokers --entity-name 2 --add-config leader.replication.throttled.rate="+rate, 0)
		k.awaitTool("configs --alter --entity-type brokers --entity-name 1 --add-config leader.replication.throttled.rate="+rate, 0)
	}
	added := k.Nodes[2]
	files := func(pattern string) []string {
		names, err := filepath.Glob(filepath.Join(added.Data(), topic+"-0", pattern))
		k.must(err)
		return names
	}

	throttle("1")
	k.Settle()
	var plan kadm.AlterPartitionAssignmentsReq
	plan.Assign(topic, 0, []int32{1, 2, 3})
	_, err := k.admin.AlterPartitionAssignments(t.Context(), plan)
	k.must(err)
	k.until(k.Nodes[2:], k.topics, func(_ string, _ int64, records []*kgo.Record) bool { return len(records) > 0 })
	k.must(k.Nodes[0].Stop())
	wait.Until(t, "the first attempt to go aside", func() bool { return files("*.first-copy-to-*") != nil })
	k.Start(k.Nodes[0])
	if text := "beginning the first copy of a compacted log again"; !strings.Contains(added.Output(), text) {
		t.Errorf("the log lacks %q", text)
	}
	k.awaitTool("recover-records --print "+added.Data(), 0, topic+"-0", "No record is chosen")

	throttle("100000000")
	k.await(3)
	k.until(k.Nodes, k.topics, k.isCompacted)
	k.must(added.Stop()) // it syncs the copy
	if left := files("*first-copy*"); left != nil {
		t.Errorf("%v stays after the copy", left)
	}
}
