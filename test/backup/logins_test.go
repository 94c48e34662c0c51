//go:build integration

package backup

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/test/peer"
)

const scramModule = "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required"

// guarded is a node with an authorizer, and a second listener for SCRAM. The methods of site act
// as a super user.
type guarded struct {
	*site
	address string
}

func startGuarded(t *testing.T, o peer.Options, users ...string) *guarded {
	ports, err := freeport.Find(1)
	must.Succeed(t, err)
	g := &guarded{newSite(t, 1, o), fmt.Sprint("127.0.0.1:", ports[0])}
	n := g.Nodes[0]
	listeners := fmt.Sprintf("listeners=PLAINTEXT://%s,LOGIN://%s", n.Addr(), g.address)
	g.Configure(n,
		listeners+",CONTROLLER://"+n.Controller(), "advertised."+listeners,
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,LOGIN:SASL_PLAINTEXT",
		"sasl.enabled.mechanisms=SCRAM-SHA-256", "listener.name.login.scram-sha-256."+scramModule+";",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS")
	g.Start()
	for _, user := range users {
		g.Run("configs --alter --add-config SCRAM-SHA-256=[password=secret] --user "+user, 0)
	}
	return g
}

// as returns the options with which a user logs in.
func (g *guarded) as(user string) string {
	return " --bootstrap-server " + g.address + " --command-config " +
		file(g.t, "security.protocol=SASL_PLAINTEXT", "sasl.mechanism=SCRAM-SHA-256", fmt.Sprintf(`%s username=%q password="secret";`, scramModule, user))
}

func (g *guarded) addACL(options string) {
	g.t.Helper()
	g.Run("acls --add --force "+options, 0)
	g.Settle()
}

// The login may read neither the internal topics nor payroll, and can't see the topic hidden.
func TestLimitedLogin(t *testing.T) {
	eachSoftware(t, func(t *testing.T, o peer.Options) {
		s, store := startGuarded(t, o, "backup"), newStore(t)
		for _, topic := range []string{"orders", "payroll", "hidden"} {
			s.create(topic, 1)
			s.Produce(topic, 0, "a", "b", "c")
		}
		s.create("payments", 3)
		s.writeVariety("payments")
		s.Await("consumer-groups --reset-offsets --group billing --topic orders --to-offset 2 --execute", 0, "NEW-OFFSET")
		s.addACL("--allow-principal User:backup --operation Read --topic orders")
		peer.Run(t, "backup run --once"+store+s.as("backup"), 0, "torn", "ACLs are missing", "may not describe every topic", "configs of these topics")
		s.Run("backup restore --yes --topic orders --as orders2 --allow-wider-access"+store, 0, "lacks the original's configs")
		s.expect("orders2", "a", "b", "c")

		s.Run("configs --alter --user ann --add-config producer_byte_rate=12345", 0)
		s.Run("configs --alter --entity-type client-metrics --entity-name all --add-config interval.ms=5000", 0)
		s.addACL("--allow-principal User:backup --operation Describe --operation DescribeConfigs --topic * --group * --cluster")
		s.addACL("--deny-principal User:backup --operation All --topic hidden")
		peer.Run(t, "backup run --once"+store+s.as("backup"), 0, "torn", " payroll", " hidden\n")

		restored := startGuarded(t, peer.Options{})
		restored.Run("backup restore --yes"+store, 0, "SCRAM user backup")
		restored.expect("orders", "a", "b", "c")
		restored.Run("console-consumer --group billing --topic orders --max-messages 1 --timeout-ms 180000", 0, "c\n")
		restored.Run("acls --list --topic hidden", 0, "DENY")
		restored.Run("configs --describe --user ann", 0, "12345")
		restored.Run("configs --describe --entity-type client-metrics --entity-name all", 0, "interval.ms=5000")
	})
}

func TestReadersOfRestoredTopic(t *testing.T) {
	eachSoftware(t, func(t *testing.T, o peer.Options) {
		s, store := startGuarded(t, o, "ann"), newStore(t)
		s.create("hr.pay", 1)
		s.Produce("hr.pay", 0, "a")
		s.addACL("--allow-principal User:ann --operation Read --operation Write --operation Create --topic hr. --resource-pattern-type prefixed")
		s.addACL("--allow-principal User:bob --operation Read --topic public. --resource-pattern-type prefixed")
		s.Run("backup run --once --strict"+store, 0)

		restore := "backup restore --yes --topic hr.pay" + store + " --as "
		s.Run(restore+"hr.copy", 0)
		s.Run(restore+"public.copy", 1, "User:bob could read it")
		s.Run(restore+"public.copy --allow-wider-access", 0, "User:bob could read it")
		startSite(t, 1, peer.Options{}).Run(restore+"hr.pay", 1, "no authorizer")

		peer.Run(t, restore+"other"+s.as("ann"), 2, "needs Create")
		peer.Run(t, restore+"hr.own"+s.as("ann"), 1, "lacks Describe on the cluster")
		out := peer.Run(t, restore+"hr.own --allow-wider-access"+s.as("ann"), 0, "still has the configs")
		s.addACL("--allow-principal User:ann --operation AlterConfigs --topic hr.own")
		follow(t, out)
		s.expect("hr.own", "a")

		s.addACL("--deny-principal User:ann --operation Read --topic hr.pay")
		s.Run(restore+"hr.later", 1, "User:ann could read it")
	})
}

func appearsIn(t *testing.T, dir, text string) (found bool) {
	must.Succeed(t, fs.WalkDir(os.DirFS(dir), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		b, err := os.ReadFile(dir + "/" + path)
		found = found || bytes.Contains(b, []byte(text))
		return err
	}))
	return found
}

func TestOnlyEncryptedStoreHasUsers(t *testing.T) {
	t.Parallel()
	s, plainDir, sealedDir := startGuarded(t, peer.Options{}, "ann"), t.TempDir(), t.TempDir()
	plain, sealed := " --store file://"+plainDir, " --store file://"+sealedDir
	key := " --encryption-key-file " + file(t, strings.Repeat("a1", 32))
	s.create("orders", 1, "compression.type=uncompressed")
	s.Produce("orders", 0, "confidential")
	s.addACL("--allow-principal User:ann --operation Read --topic orders")
	s.Run("backup run --once --strict"+plain, 0)
	s.Run("backup run --once --strict"+sealed+key, 0)
	if !appearsIn(t, plainDir, "confidential") || appearsIn(t, sealedDir, "confidential") {
		t.Error("the record should show in the plain store, and only there")
	}
	peer.Run(t, "backup verify"+sealed, 2, "--encryption-key-file")
	peer.Run(t, "backup verify --encryption-key-file "+file(t, strings.Repeat("b2", 32))+sealed, 2, "--encryption-key-file")
	s.Run("backup run --once"+sealed, 2, "--encryption-key-file")

	with, without := startGuarded(t, peer.Options{}), startGuarded(t, peer.Options{})
	with.Run("backup restore --yes"+sealed+key, 0)
	with.expect("orders", "confidential")
	peer.Run(t, "topics --list"+with.as("ann"), 0, "orders")
	without.Run("backup restore --yes"+plain, 0, "SCRAM user ann")
	peer.Run(t, "topics --list"+without.as("ann"), 1, "Authentication failed")
}
