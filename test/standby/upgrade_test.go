//go:build integration

package standby

import (
	"slices"
	"testing"

	"github.com/highwater/highwater/test/peer"
)

// TestUpgrade takes a pair of the last release to this one and back, node by node and under load.
// It switches the roles whenever the two clusters run different releases.
func TestUpgrade(t *testing.T) {
	onlyInCampaign(t)
	installed := peer.InstallLastRelease(t)
	o := peer.Options{Binary: installed.Path, Properties: slices.Concat(fewPartitions, []string{"min.insync.replicas=2"})}
	east, west := newSite(t, 0, 3, o), newSite(t, 1, 3, o)
	start(east, west)
	west.Await("standby follow --yes --source "+east.Servers(), 0, "is the standby")
	l := startLoad(east, west, false)

	primary, standby, everyClient := east, west, l.awaited
	for _, binary := range []string{installed.Newer, installed.Older} {
		installed.Install(binary)
		for range 2 {
			standby.restartInTurn(l)
			standby.catchUp()
			standby.Run("standby switch --yes", 0, "is the primary")
			primary, standby, l.awaited = standby, primary, everyClient
			l.awaitProgress()
		}
		// A primary must also serve while its own nodes differ.
		if binary == installed.Newer {
			// If its group's coordinator restarts, this client can hang until the next switch, with
			// any broker. See https://github.com/confluentinc/librdkafka/issues/5511.
			l.awaited = slices.DeleteFunc(slices.Clone(everyClient), func(c string) bool { return c == "rdkafka-transactional" })
			for _, binary := range []string{installed.Older, installed.Newer} {
				installed.Install(binary)
				primary.restartInTurn(l)
			}
		}
	}
	standby.catchUp()
	l.verify(primary, func(string, string) bool { return false })
	if east.files("*/*.diverged") != nil || west.files("*/*.diverged") != nil {
		t.Error("records were saved, although no cluster has failed")
	}
}

// restartInTurn restarts one node after another. The clients must go on after each.
func (s *site) restartInTurn(l *load) {
	s.t.Helper()
	for _, n := range s.Nodes {
		s.Stop(n)
		s.Start(n)
		s.Await("doctor", 0)
		l.awaitProgress()
	}
}
