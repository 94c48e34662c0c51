package upgrade

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/testkit/fixture"
	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/test/peer"
)

// TestKilledNodes starts a node of a release that was killed after a periodic sync. Topic t has the
// numbers 1 to 2000. Topic txn has 1 to 100, and a resume file.
func TestKilledNodes(t *testing.T) {
	for _, commit := range []string{"418fc58d", "ce789e0d"} {
		t.Run(commit, func(t *testing.T) {
			name := "highwater-" + commit + "-killed"
			// A node silently ignores a resume file that it can't decode.
			point, err := logfile.DecodeResumePoint(fixture.Archive(t, name)["data/txn-0/"+logfile.ResumeFile])
			if err != nil {
				t.Fatal(err)
			}
			n := startKilled(t, fixture.Unpack(t, name))
			n.awaitHealth(t)
			n.tool(t, "2001\n", "console-producer --topic t")
			n.expectNumbers(t, "t", 0, 2001)
			n.expectNumbers(t, "txn", afterAborted, 100)
			if end := n.tool(t, "", "get-offsets --topic txn"); end != fmt.Sprintf("txn:0:%d\n", point.End) {
				t.Errorf("the resume file ends at %d, and the log at %s", point.End, end)
			}
		})
	}
}

// startKilled starts the node in dir on free ports.
func startKilled(t *testing.T, dir string) *node {
	ports, err := freeport.Find(2)
	if err != nil {
		t.Fatal(err)
	}
	n := peer.Open(t, peer.Existing{Software: peer.Highwater, ID: 1, Home: dir, Broker: ports[0], Controller: ports[1]})
	moved := strings.NewReplacer("127.0.0.1:29741", n.Addr(), "127.0.0.1:29742", n.Controller(), "=data", "="+filepath.Join(dir, "data"))
	rewrite(t, n.Config(), n.Config(), func(old string) []byte { return []byte(moved.Replace(old)) })
	peer.Adopt(t, n).Start()
	return &node{Node: n}
}
