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

// TestLostEndOfCopy takes the last records from a copy, which still has more than half of them.
func TestLostEndOfCopy(t *testing.T) {
	t.Parallel()
	a, b := newSite(t, 0, 1, peer.Options{}), newSite(t, 1, 1, peer.Options{})
	start(a, b)
	a.Create("gone", 1)
	a.Create("out", 1)
	a.Produce("out", 0, "<1>", "<2>", "<3>")
	b.Await("standby follow --yes --source "+a.Servers(), 0)
	b.catchUp()
	segment := filepath.Join(b.Nodes[0].Data(), "out-0", "00000000000000000000.log")
	before, err := os.Stat(segment)
	must.Succeed(t, err)
	a.Run("topics --delete --topic gone", 0)
	b.Await("undelete --list", 0, "gone")
	a.Produce("out", 0, "<4>")
	wait.Until(t, "the last record", func() bool { return bytes.Contains(b.files("out-0/*.log"), []byte("<4>")) })

	a.Kill(a.Nodes...)
	b.Stop(b.Nodes...)
	must.Succeed(t, os.Truncate(segment, before.Size()))
	start(b)
	b.Await("standby promote --yes", 1, "had copied before: out-0.", "may lack their last records: gone.")
	b.Await("standby promote --yes --force", 0, "The cut is not proven")
}
