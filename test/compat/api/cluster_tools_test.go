//go:build integration

package api

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/test/peer"
)

// These tools run against a cluster of three: first with all nodes, then without node 3, and then
// with it again.
var (
	clusterCases = []toolCase{
		call("create", "topics", "--bootstrap-server", "{B}", "--create", "--topic", "ha", "--replica-assignment", "1:2:3,2:3:1,3:1:2", "--config", "min.insync.replicas=2"),
		call("create for two", "topics", "--bootstrap-server", "{B}", "--create", "--topic", "pair", "--replica-assignment", "1:3", "--config", "min.insync.replicas=2"),
		call("create for one", "topics", "--bootstrap-server", "{B}", "--create", "--topic", "single", "--replica-assignment", "3"),
		call("create with too many replicas", "topics", "--bootstrap-server", "{B}", "--create", "--topic", "many", "--replication-factor", "4"),
		call("all in sync", "topics", "--bootstrap-server", "{B}", "--describe").with(isrSorted),
		call("none under-replicated", "topics", "--bootstrap-server", "{B}", "--describe", "--under-replicated-partitions"),
		call("pairs at their minimum", "topics", "--bootstrap-server", "{B}", "--describe", "--at-min-isr-partitions").with(isrSorted),
		call("quorum", "metadata-quorum", "--bootstrap-server", "{B}", "describe", "--status").with(blank(`(?m)^(LeaderId|LeaderEpoch|HighWatermark|MaxFollowerLag|MaxFollowerLagTimeMs):.*`)),
		call("quorum replication", "metadata-quorum", "--bootstrap-server", "{B}", "describe", "--replication").with(blank(`\b\d+\b`), blank(`[ \t]+`), sorted).eventually(),
		call("endpoints", "cluster", "list-endpoints", "--bootstrap-server", "{B}").with(blank(`[ \t]+`)),
		call("features", "features", "--bootstrap-server", "{B}", "describe").with(blank(`Epoch: \d+`)),
	}
	clusterCasesWithoutThree = []toolCase{
		call("described without node 3", "topics", "--bootstrap-server", "{B}", "--describe").with(isrSorted).eventually(),
		call("under-replicated", "topics", "--bootstrap-server", "{B}", "--describe", "--under-replicated-partitions").with(isrSorted),
		call("under the minimum", "topics", "--bootstrap-server", "{B}", "--describe", "--under-min-isr-partitions").with(isrSorted),
		call("at the minimum", "topics", "--bootstrap-server", "{B}", "--describe", "--at-min-isr-partitions").with(isrSorted),
		call("without leader", "topics", "--bootstrap-server", "{B}", "--describe", "--unavailable-partitions").with(isrSorted),
		call("the preferred leader is away", "leader-election", "--bootstrap-server", "{B}", "--election-type", "preferred", "--topic", "ha", "--partition", "2"),
		call("an unclean election without a replica", "leader-election", "--bootstrap-server", "{B}", "--election-type", "unclean", "--topic", "single", "--partition", "0"),
		call("fenced endpoints too", "cluster", "list-endpoints", "--bootstrap-server", "{B}", "--include-fenced-brokers").with(blank(`[ \t]+`)).eventually(),
	}
	clusterCasesAgain = []toolCase{
		call("in sync again", "topics", "--bootstrap-server", "{B}", "--describe").with(isrSorted).eventually(),
		call("preferred leaders", "leader-election", "--bootstrap-server", "{B}", "--election-type", "preferred", "--all-topic-partitions"),
		call("preferred leaders again", "leader-election", "--bootstrap-server", "{B}", "--election-type", "preferred", "--topic", "ha", "--partition", "2"),
		call("described after the election", "topics", "--bootstrap-server", "{B}", "--describe").with(isrSorted),
		call("reassign", "reassign-partitions", "--bootstrap-server", "{B}", "--reassignment-json-file", "{DIR}/move.json", "--execute"),
		call("described after the reassignment", "topics", "--bootstrap-server", "{B}", "--describe", "--topic", "pair").with(isrSorted).eventually(),
		call("verify", "reassign-partitions", "--bootstrap-server", "{B}", "--reassignment-json-file", "{DIR}/move.json", "--verify"),
		call("no reassignment left", "reassign-partitions", "--bootstrap-server", "{B}", "--list"),
	}
)

// isrSorted sorts the replica lists that have a timing-dependent order, and then the lines.
func isrSorted(s string) string {
	lines := strings.Split(s, "\n")
	for i, l := range lines {
		fields := strings.Split(l, "\t")
		for j, f := range fields {
			name, list, ok := strings.Cut(f, ": ")
			if ok && (name == "Isr" || name == "Elr" || name == "LastKnownElr") {
				ids := strings.Split(list, ",")
				slices.Sort(ids)
				fields[j] = name + ": " + strings.Join(ids, ",")
			}
		}
		lines[i] = strings.Join(fields, "\t")
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

// TestClusterTools runs Kafka's own tools against three nodes, one of which stops and returns.
func TestClusterTools(t *testing.T) {
	cluster := peer.NewCluster(t, 3, peer.Options{Software: software(), Properties: []string{"auto.create.topics.enable=false", "auto.leader.rebalance.enable=false", keep}})
	cluster.Start()
	nodes := cluster.Nodes
	move := `{"version":1,"partitions":[{"topic":"pair","partition":0,"replicas":[2,1]}]}`
	if err := os.WriteFile(filepath.Join(nodes[0].Home(), "move.json"), []byte(move), 0o644); err != nil {
		t.Fatal(err)
	}
	k := newScript(t, "cluster-tools.json", nodes...)
	for _, c := range clusterCases {
		k.run(t, c)
	}
	cluster.Stop(nodes[2])
	for _, c := range clusterCasesWithoutThree {
		k.run(t, c)
	}
	cluster.Start(nodes[2])
	for _, c := range clusterCasesAgain {
		k.run(t, c)
	}
	k.save(t)
}
