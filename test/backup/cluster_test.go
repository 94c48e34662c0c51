//go:build integration

package backup

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// startShop returns a source whose topic orders starts within a batch, and ends with an open
// transaction. Its committed values are b, c and d. The group billing reads c next.
func startShop(t *testing.T) *site {
	s := startSite(t, 1, peer.Options{})
	s.create("orders", 1)
	c := s.Client(kgo.DefaultProduceTopic("orders"), kgo.TransactionalID("shop"), kgo.TransactionTimeout(wait.Patience))
	must.Succeed(t, c.BeginTransaction())
	must.Succeed(t, c.ProduceSync(s.Patient(), kgo.StringRecord("a"), kgo.StringRecord("b"), kgo.StringRecord("c"), kgo.StringRecord("d")).FirstErr())
	must.Succeed(t, c.EndTransaction(s.Patient(), kgo.TryCommit))
	s.Run("delete-records --offset-json-file "+file(t, `{"version":1,"partitions":[{"topic":"orders","partition":0,"offset":1}]}`), 0)
	s.Await("consumer-groups --reset-offsets --group billing --topic orders --to-offset 2 --execute", 0, "NEW-OFFSET")
	must.Succeed(t, c.BeginTransaction())
	must.Succeed(t, c.ProduceSync(s.Patient(), kgo.StringRecord("open")).FirstErr())
	return s
}

// continueShop checks that the group and the transactional producer of startShop can go on.
func (s *site) continueShop() {
	s.t.Helper()
	s.expect("orders", "b", "c", "d")
	s.Run("console-consumer --group billing --topic orders --max-messages 1 --timeout-ms 180000", 0, "c\n")
	c := s.Client(kgo.DefaultProduceTopic("orders"), kgo.TransactionalID("shop"))
	must.Succeed(s.t, c.BeginTransaction())
	must.Succeed(s.t, c.ProduceSync(s.Patient(), kgo.StringRecord("e")).FirstErr())
	must.Succeed(s.t, c.EndTransaction(s.Patient(), kgo.TryCommit))
	wait.Until(s.t, "the commit", func() bool { return len(s.Values("orders")) > 3 })
	s.expect("orders", "b", "c", "d", "e")
}

// beginRestore kills a restore once the cluster has the topic orders.
func (s *site) beginRestore(store string) {
	p := launch(s.t, s.Command("backup restore --yes --throttle 1"+store))
	s.Await("topics --list --command-config "+file(s.t, "client.id=highwater-local"), 0, "orders")
	p.end(os.Kill)
}

func TestInterruptedRestore(t *testing.T) {
	t.Parallel()
	source, store := startShop(t), newStore(t)
	source.Run("backup run --once"+store, 0)
	restore := "backup restore --yes" + store
	source.Run(restore, 1, "needs an empty cluster")

	s := startSite(t, 3, peer.Options{Properties: []string{"log.cleanup.policy=compact", "default.replication.factor=3"}})
	s.Await(restore+" --dry-run", 0, "3 brokers", "log.cleanup.policy=delete", "Nothing was changed")
	s.beginRestore(store)
	s.Kill()
	s.Start()
	s.Await("standby status", 1, "is being restored", "repeat it")
	s.Await("doctor", 1, "is being restored")
	for _, verb := range []string{"promote", "detach", "follow --source " + source.Servers()} {
		s.Await("standby "+verb+" --yes --force", 1, "is being restored")
	}

	source.Produce("orders", 0, "later")
	source.Run("backup run --once"+store, 0)
	s.Await(restore+" --point "+pointsOf(t, store)[1], 1, "with --point "+pointsOf(t, store)[0], "format them again")
	out := s.Run(restore, 0, "continues that one", "The restore is done")
	t.Log(out)
	s.continueShop()
	s.Run(restore, 1, "That restore has finished", "was not restored")
	s.Run(restore+" --point "+pointsOf(t, store)[0], 0, "That restore is done", "hold.deletions")
	follow(t, out)
	s.Await("doctor", 0)
	if out := s.Run("standby status", 0); out != "This cluster is not part of a pair.\n" {
		t.Errorf("standby status prints:\n%s", out)
	}
}

func TestPointIsLostDuringRestore(t *testing.T) {
	t.Parallel()
	source, s, dir := startShop(t), startSite(t, 1, peer.Options{}), t.TempDir()
	store := " --store file://" + dir
	source.Run("backup run --once"+store, 0)
	var packs []string
	for _, name := range filesBelow(t, dir) {
		if strings.Contains(strings.TrimPrefix(name, dir), "pack") {
			content, err := os.ReadFile(name)
			must.Succeed(t, err)
			content[len(content)/2]++
			must.Succeed(t, os.WriteFile(name, content, 0o600))
			packs = append(packs, filepath.Base(name))
		}
	}
	s.Run("backup restore --yes"+store, 2, packs[0], "damaged", "an internal topic is affected", "format them again")

	other := newStore(t)
	source.Run("backup run --once"+other, 0)
	s.Run("backup restore --yes"+other, 1, "has expired or is in another store", "format them again")
}

func TestRestoreWithoutLostTopic(t *testing.T) {
	t.Parallel()
	source, dir := startSite(t, 1, peer.Options{}), t.TempDir()
	store := " --store file://" + dir
	source.Run("configs --alter --entity-type brokers --entity-default --add-config highwater.protected.topics=.*,highwater.deleted.topics.retention.ms=-1", 0)
	source.create("clicks", 1)
	source.Produce("clicks", 0, "lost")
	source.Run("backup run --once"+store, 0)
	pack := filesBelow(t, dir+"/packs")[0]
	source.create("orders", 1)
	source.Produce("orders", 0, "a")
	source.Run("backup run --once"+store, 0)

	const exclude = " --exclude-topics clicks"
	restore, point := "backup restore --yes"+store, " --point "+pointsOf(t, store)[1]
	followAdvice := func(state string) {
		s := startSite(t, 1, peer.Options{})
		s.Run(restore, 2, state, point, exclude, "backup verify")
		s.Run(restore+exclude+",__consumer_offsets", 2, "internal topics can't be excluded")
		s.Run(restore+point+exclude, 0, "removed:\n  clicks\n")
		s.expect("orders", "a")
		s.Run("topics --delete --topic orders", 1, "is protected")
		if out := s.Run("topics --list", 0) + s.Run("undelete --list", 0); strings.Contains(out, "clicks") {
			t.Errorf("the excluded topic has stayed:\n%s", out)
		}
		s.Run("backup restore --yes --topic orders --as clicks"+store, 0)
		s.expect("clicks", "a")
	}
	content, err := os.ReadFile(pack)
	must.Succeed(t, err)
	content[len(content)/2]++
	must.Succeed(t, os.WriteFile(pack, content, 0o600))
	peer.Run(t, "backup verify --verbose"+store, 1, "objects:\n  clicks\n")
	followAdvice("serves no clients")
	must.Succeed(t, os.Remove(pack))
	followAdvice("Nothing was changed")
}

func filesBelow(t *testing.T, dir string) (names []string) {
	must.Succeed(t, filepath.WalkDir(dir, func(name string, e os.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			names = append(names, name)
		}
		return err
	}))
	return names
}

func TestRestoreKeepsTopicsClosed(t *testing.T) {
	t.Parallel()
	source, store := startGuarded(t, peer.Options{}), newStore(t)
	source.create("orders", 1)
	source.Produce("orders", 0, "a")
	source.addACL("--allow-principal User:ann --operation Read --topic orders")
	source.addACL("--deny-principal User:bob --operation All --cluster")
	source.Run("configs --alter --user operator --add-config request_percentage=0.001", 0)
	source.Run("backup run --once"+store, 0)
	restore := "backup restore --yes" + store

	open := startSite(t, 1, peer.Options{})
	open.Run(restore, 1, "Everybody could read all topics", "--allow-wider-access")
	open.Run(restore+" --allow-wider-access", 0)

	s := startGuarded(t, peer.Options{}, "operator", "bob")
	s.Settle()
	peer.Run(t, restore+s.as("operator"), 2, "needs ALTER")
	s.addACL("--allow-principal User:operator --allow-principal User:bob --operation Alter --cluster")
	peer.Run(t, restore+s.as("bob"), 1, "would lock out", "User:bob")
	peer.Run(t, restore+s.as("operator"), 0, "--command-config")
	s.Run("acls --list", 0, "User:ann", "User:operator")
	s.Run("configs --describe --user operator", 0, "request_percentage")
}

// The restored cluster gets the original's bucket and prefix, and its topic has the same id.
func TestOriginalKeepsItsTieredObjects(t *testing.T) {
	t.Parallel()
	bucket, store := t.TempDir(), newStore(t)
	o := peer.Options{Properties: peer.TieredInDir(bucket, 1)}
	awaitUpload := func(s *site) {
		wait.Until(t, "the upload of all closed segments", func() bool {
			segments, _ := filepath.Glob(filepath.Join(s.Nodes[0].Data(), "events-0", "*.log"))
			return len(segments) == 1 && filepath.Base(segments[0]) != "00000000000000000000.log"
		})
	}
	source := startSite(t, 1, o)
	source.create("events", 1, "remote.storage.enable=true", "local.retention.bytes=1", smallSegments)
	source.roll("events")
	awaitUpload(source)
	source.Run("backup run --once"+store, 0)
	source.Kill()
	segments := filepath.Join(bucket, "*", "*", "*") // without the brokers' heartbeats
	originals, _ := filepath.Glob(segments)
	if len(originals) == 0 {
		t.Fatal("the original has no objects")
	}

	s := startGuarded(t, o, "ann")
	follow(t, s.Run("backup restore --yes"+store, 0, "become local ones"))
	s.Run("configs --alter --topic events --add-config remote.storage.enable=true", 0)
	awaitUpload(s.site)
	rebuild := "tiered rebuild --yes --config " + s.Nodes[0].Config()
	s.Run(rebuild, 0, "belongs to another cluster", "no entry to write", "--own-prefix")
	if out, _ := s.Command(rebuild + " --own-prefix --dry-run").CombinedOutput(); !strings.Contains(string(out), "The bucket has") || strings.Contains(string(out), "another cluster") {
		t.Errorf("with --own-prefix: %s", out)
	}
	s.addACL("--allow-principal User:ann --operation All --topic *")
	peer.Run(t, rebuild+s.as("ann"), 2, "whether the cluster was restored")
	diverged := "tiered diverged --config " + s.Nodes[0].Config() + s.as("ann")
	peer.Run(t, diverged, 0, "lacks Describe on the cluster")
	peer.Run(t, diverged+" --release --yes", 2, "whether the cluster was restored")

	s.Stop()
	catalogue, err := filepath.Glob(filepath.Join(s.Nodes[0].Data(), "__remote_log_metadata-*"))
	must.Succeed(t, err)
	for _, dir := range catalogue {
		must.Succeed(t, os.RemoveAll(dir))
	}
	s.Start()
	s.Await(rebuild, 0, "write these entries", "belongs to another cluster")
	s.Run("delete-records --offset-json-file "+file(t, `{"version":1,"partitions":[{"topic":"events","partition":0,"offset":-1}]}`), 0)
	wait.For(t, "only the original's objects", func() error {
		if left, _ := filepath.Glob(segments); !slices.Equal(left, originals) {
			return fmt.Errorf("the bucket has %q, want %q", left, originals)
		}
		return nil
	})
}

func TestKafkaTakesRestoredClusterOver(t *testing.T) {
	onlyInCampaign(t)
	source, store := startShop(t), newStore(t)
	source.Run("backup run --once"+store, 0)
	s := restoredFrom(t, store)
	s.Stop()
	n, port := s.Nodes[0], func(address string) int { return int(netip.MustParseAddrPort(address).Port()) }
	s.Start(s.Open(peer.Existing{Software: peer.Kafka, Version: "4.4.0", ID: n.ID(), Home: n.Home(), Broker: port(n.Addr()), Controller: port(n.Controller())}))
	s.continueShop()
	s.Run("backup restore --yes"+store, 2, "doesn't run a release of Highwater that can restore")
}

func TestRestoreIntoSmallerCluster(t *testing.T) {
	onlyInCampaign(t)
	source, store := startSite(t, 3, peer.Options{}), newStore(t)
	source.create("orders", 1, "min.insync.replicas=3")
	source.Produce("orders", 0, "a")
	source.Run("backup run --once"+store, 0)
	s := restoredFrom(t, store, "fewer replicas")
	s.Produce("orders", 0, "b")
	s.expect("orders", "a", "b")
}
