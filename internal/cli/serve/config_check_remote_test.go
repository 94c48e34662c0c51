package serve

import (
	"fmt"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/config"
)

func TestMistakesOfTieredBrokers(t *testing.T) {
	explain := func(name, lines string) *config.Report {
		p, err := config.ParseProperties([]byte(strings.NewReplacer(" ", "\n", "*", "rsm.config.").Replace(
			"process.roles=broker node.id=1 controller.quorum.voters=2@127.0.0.1:1 controller.listener.names=CONTROLLER " +
				"remote.log.storage.system.enable=true *encryption.key.pairs=old,new " + lines)))
		if err != nil {
			t.Fatal(err)
		}
		r := config.Explain(name, p)
		r.Findings = nil
		checkCatalogRetention(r, p)
		return r
	}
	f := func(lines, want string) {
		t.Helper()
		a, b := explain("a", ""), explain("b", lines)
		if got := fmt.Sprint(append(b.Findings, checkTiersTogether([]*config.Report{a, b})...)); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	f("*storage.root=/mnt *encryption.enabled=true *encryption.key.pair.id=new rlmm.config.remote.log.metadata.topic.retention.ms=-1", "[]")
	f("remote.log.storage.system.enable=false", "is false only in b")
	f("*key.prefix=broker-2/", "key.prefix differs between a and b")
	f("*encryption.enabled=true *encryption.key.pair.id=next *encryption.key.pairs=next", "in a lacks the pair with which b encrypts")
	f("rlmm.config.remote.log.metadata.topic.retention.ms=604800000", "forget segments")
}
