//go:build integration

package standby

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

func (s *site) loseLog(partition string) {
	s.Stop(s.Nodes...)
	must.Succeed(s.t, os.RemoveAll(filepath.Join(s.Nodes[0].Data(), partition)))
	start(s)
}

// TestLostLogs removes the only replica of a partition from each cluster.
func TestLostLogs(t *testing.T) {
	t.Parallel()
	a, b := newSite(t, 0, 1, peer.Options{}), newSite(t, 1, 1, peer.Options{})
	start(a, b)
	for _, topic := range []string{"first", "second"} {
		a.Create(topic, 1)
		a.Produce(topic, 0, "<1>", "<2>", "<3>")
	}
	b.Await("standby follow --yes --source "+a.Servers(), 0)
	b.catchUp()

	a.loseLog("first-0")
	b.Await("standby status", 1, "The source has lost records", "first-0, offsets 0 to 2")
	if !bytes.Contains(b.files("first-0/*.diverged"), []byte("<1>")) {
		t.Error("the standby has not saved the records")
	}
	a.Produce("first", 0, "<4>", "<5>", "<6>")
	wait.For(t, "the new records", func() error {
		if !bytes.Contains(b.files("first-0/*.log"), []byte("<6>")) {
			return os.ErrNotExist
		}
		return nil
	})

	a.Kill(a.Nodes...)
	b.loseLog("second-0")
	b.Await("standby promote --yes", 1, "had copied before: second-0.")
	b.Await("standby promote --yes --force", 0, "Known loss: 3 records", "any age")
}
