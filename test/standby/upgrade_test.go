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
	west.await("standby follow --yes --source "+east.servers(), 0, "is the standby")
	l := startLoad(east, west, false)

	primary, standby := east, west
	for _, binary := range []string{installed.Newer, installed.Older} {
		installed.Install(binary)
		for range 2 {
			standby.restartInTurn(l)
			standby.catchUp()
			standby.run("standby switch --yes", 0, "is the primary")
			primary, standby = standby, primary
			l.awaitProgress()
		}
		// A primary must also serve while its own nodes differ.
		if binary == installed.Newer {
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
//
// librdkafka's transactional producer need only go on after the next switch. If its group's
// coordinator leaves the metadata, it can hang until another connection changes, as it does with
// Kafka (https://github.com/confluentinc/librdkafka/issues/5511).
func (s *site) restartInTurn(l *load) {
	s.t.Helper()
	all := l.awaited
	defer func() { l.awaited = all }()
	l.awaited = slices.DeleteFunc(slices.Clone(all), func(c string) bool { return c == "rdkafka-transactional" })
	for _, n := range s.Nodes {
		s.Stop(n)
		s.Start(n)
		s.await("doctor", 0)
		l.awaitProgress()
	}
}
