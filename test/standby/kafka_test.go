//go:build integration

package standby

import (
	"bytes"
	"cmp"
	"flag"
	"maps"
	"net/netip"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/test/peer"
)

var kafkas = flag.String("kafkas", "", "the versions of Kafka to copy from, such as 3.9.2,4.4.0")

// toKafka starts Kafka on the only node's directory.
func (s *site) toKafka() *site {
	n := s.Nodes[0]
	s.Stop(n)
	// Kafka has no plug-in for tiered storage here.
	s.Configure(n, "remote.log.storage.system.enable=false")
	port := func(addr string) int { return int(netip.MustParseAddrPort(addr).Port()) }
	k := siteOf(s.t, peer.Adopt(s.t, peer.Open(s.t, peer.Existing{Software: peer.Kafka, ID: n.ID(), Home: n.Home(), Broker: port(n.Addr()), Controller: port(n.Controller())})))
	start(k)
	return k
}

func TestKafkaAsSource(t *testing.T) {
	if *kafkas == "" {
		t.Skip("needs -kafkas")
	}
	for version := range strings.SplitSeq(*kafkas, ",") {
		t.Run(version, func(t *testing.T) { copyKafka(t, version, false) })
		t.Run(version+" hidden", func(t *testing.T) { copyKafka(t, version, true) })
	}
}

func copyKafka(t *testing.T, version string, hidden bool) {
	a, b, link := securePair(t, peer.Options{Software: peer.Kafka, Version: version}, "log.retention.hours=200")
	local, notes := " --command-config "+file(t, "client.id=highwater-local"), []string{"SCRAM secrets", "never list both", `is "168" on the source`}
	for _, topic := range []string{"orders", "doomed", "private"} {
		a.Create(topic, 1)
	}
	a.Run(grant+"--cluster --operation Describe --operation DescribeConfigs", 0)
	a.Run(grant+"--topic * --operation Read --operation DescribeConfigs", 0)
	if hidden {
		a.Run(grant+"--group * --operation Describe", 0)
		a.Run("acls --add --deny-principal User:link --topic __ --resource-pattern-type prefixed", 0)
		notes = append(notes, "transactional producers must restart")
	}
	a.Produce("orders", 0, "one", "two")
	a.Await("consumer-groups --group g --topic orders --reset-offsets --to-offset 1 --execute", 0)
	open := a.Client(kgo.TransactionalID("t"), kgo.DefaultProduceTopic("orders"), kgo.TransactionTimeout(10*time.Minute))
	must.Succeed(t, cmp.Or(open.BeginTransaction(), open.ProduceSync(a.Patient(), kgo.StringRecord("open")).FirstErr()))
	b.Await("standby follow --yes --source "+link, 0, notes...) // a new JVM's first handshake is slow
	a.Run("configs --alter --topic orders --add-config retention.ms=12345678", 0)
	a.Run("configs --alter --user alice --add-config producer_byte_rate=4321", 0)
	a.Produce("orders", 0, "three")
	b.Await("configs --describe --user alice"+local, 0, "4321")
	b.Await("configs --describe --topic orders"+local, 0, "12345678")
	b.catchUp()
	if !bytes.Equal(a.files("orders-0/*.log"), b.files("orders-0/*.log")) {
		t.Error("the batches differ")
	}
	a.Run("acls --add --deny-principal User:link --topic private", 0)
	a.Run("topics --delete --topic doomed", 0)
	b.Await("undelete --list", 0, "doomed")
	b.Await("standby status", 1, append(notes, "needs Describe and Read on: private", "private from User:link")...)
	b.Run("standby switch --yes", 1, "Kafka can't be frozen")
	b.Run("standby promote --yes", 1, "still takes writes")
	a.Kill(a.Nodes...)
	t.Log(b.Run("standby promote --yes", 0, "Known loss: 0 records", "each partition: 1."))
	b.Run("acls --list", 0, "User:link")
	b.Run("topics --list", 0, "private")
	if out := b.Run("consumer-groups --describe --group g", 0); !regexp.MustCompile(`orders +0 +1 `).MatchString(out) {
		t.Errorf("the group's offset is lost:\n%s", out)
	}
	if got := b.read("orders", 1); !maps.Equal(got, map[string]int{"one": 1, "two": 1, "three": 1}) {
		t.Errorf("orders has %v", got)
	}
}
