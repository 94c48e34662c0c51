package node_test

import (
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/node"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

const allowUnstable = "unstable.feature.versions.enable=true"

func levelRecord(feature string, level int16) []schema.Record {
	return []schema.Record{&schema.FeatureLevelRecord{Name: feature, FeatureLevel: level}}
}

func latestLevel() []schema.Record {
	return levelRecord(metadata.MetadataVersionFeature, int16(metadata.LatestVersion))
}

func firstSnapshot(c *config.Broker) string {
	return c.MetadataLogDir + "/__cluster_metadata-0/" + raftloop.SnapshotName(kafka.OffsetAndEpoch{})
}

// filesBelow returns the contents of all files below a directory, by name.
func filesBelow(t *testing.T, dir string) map[string]string {
	t.Helper()
	files, tree := map[string]string{}, os.DirFS(dir)
	noError(t, fs.WalkDir(tree, ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		contents, err := fs.ReadFile(tree, name)
		files[name] = string(contents)
		return err
	}))
	return files
}

func expectRefusedLevel(t *testing.T, c *config.Broker, want string) {
	t.Helper()
	before := filesBelow(t, c.MetadataLogDir)
	if _, err := startFor(t.Context(), c, osfs.New(""), 10*time.Second); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
	if !maps.Equal(before, filesBelow(t, c.MetadataLogDir)) {
		t.Error("the start has changed files")
	}
}

func TestUnknownFeatureLevels(t *testing.T) {
	t.Parallel()
	f := func(records []schema.Record, want string) {
		t.Helper()
		expectRefusedLevel(t, formatWith(t, records), want)
	}
	f(levelRecord(metadata.MetadataVersionFeature, 35), "No MetadataVersion with feature level 35.")
	f(append(levelRecord(metadata.MetadataVersionFeature, 35), latestLevel()...), "No MetadataVersion with feature level 35.")
	f(latestLevel(), "metadata.version 34 (4.5-IV0) is not supported.")
	f(levelRecord(metadata.TransactionVersionFeature, 3), "transaction.version 3 is not supported.")
	f(levelRecord("future.version", 1), "future.version 1 is not supported.")

	c := formatWith(t, latestLevel()) // as Kafka 3.9 formats
	noError(t, os.Rename(firstSnapshot(c), c.MetadataLogDir+"/"+raftloop.BootstrapFile))
	expectRefusedLevel(t, c, "It stands in "+c.MetadataLogDir+"/"+raftloop.BootstrapFile)

	c = format(t)
	voters := raft.VoterSet{}.With(raft.Voter{Key: raft.ReplicaKey{ID: 1, Directory: kafka.UUID{0: 9}}, MaxKRaft: 2})
	noError(t, os.Remove(firstSnapshot(c)))
	noError(t, raftloop.FormatBootstrap(osfs.New(""), path.Dir(firstSnapshot(c)), time.Now(), voters, 2))
	expectRefusedLevel(t, c, "kraft.version 2 is not supported.")
}

func lowerLevel(t *testing.T, n *node.Node) {
	t.Helper()
	const safeDowngrade = 2
	lower := kadm.FeatureUpdate{Feature: metadata.MetadataVersionFeature, MaxVersionLevel: int16(metadata.LatestProductionVersion), UpgradeType: safeDowngrade}
	updated, err := kadm.NewClient(client(t, n)).UpdateFeatures(patient(t), false, lower)
	noError(t, err)
	noError(t, updated.Error())
}

// TestLoweredFeatureLevel follows the advice of the refusal. The level with which the cluster was
// formatted must then no longer count.
func TestLoweredFeatureLevel(t *testing.T) {
	t.Parallel()
	home := t.TempDir()
	newer, this := configure(t, home, allowUnstable), configure(t, home)
	formatOn(t, osfs.New(""), newer, latestLevel()...)
	stop(t, start(t, newer))
	expectRefusedLevel(t, this, "metadata.version 34 (4.5-IV0) is not supported.")

	n := start(t, newer)
	lowerLevel(t, n)
	stop(t, n)
	stop(t, start(t, this))
}

func TestUnknownFeatureLevelInDamagedLog(t *testing.T) {
	t.Parallel()
	home := t.TempDir()
	newer, this := configure(t, home, allowUnstable), configure(t, home)
	formatOn(t, osfs.New(""), newer, latestLevel()...)
	stop(t, start(t, newer))
	segment := path.Dir(firstSnapshot(this)) + "/00000000000000000000.log"
	log, err := os.ReadFile(segment)
	noError(t, err)
	log[len(log)-1] ^= 1
	noError(t, os.WriteFile(segment, log, 0o644))
	expectRefusedLevel(t, this, "metadata.version 34 (4.5-IV0) is not supported.")
}

// emptyNode returns the configuration of node 2, which learns the metadata only from a leader.
func emptyNode(t *testing.T, leader *node.Node, more ...string) *config.Broker {
	t.Helper()
	c := configure(t, t.TempDir(), append(more, "node.id=2", "controller.quorum.voters=", "controller.quorum.bootstrap.servers="+leader.Addr("CONTROLLER"))...)
	noError(t, os.MkdirAll(c.MetadataLogDir, 0o755))
	meta := "version=1\ncluster.id=node-test-cluster-AAAA\nnode.id=2\ndirectory.id=" + kafka.UUID{0: 8}.String() + "\n"
	noError(t, os.WriteFile(c.MetadataLogDir+"/meta.properties", []byte(meta), 0o644))
	return c
}

var (
	onlyController = []string{"process.roles=controller", "listeners=CONTROLLER://127.0.0.1:0"}
	onlyBroker     = []string{"process.roles=broker", "listeners=PLAINTEXT://127.0.0.1:0"}
)

func TestJoinsWithUnknownFeatureLevel(t *testing.T) {
	t.Parallel()
	leader := start(t, formatWith(t, latestLevel(), allowUnstable))
	for _, role := range [][]string{onlyController, onlyBroker} {
		n, err := node.Start(patient(t), node.Options{Config: emptyNode(t, leader, role...), FS: osfs.New(""), Log: slog.New(slog.DiscardHandler)})
		if err == nil {
			select {
			case err = <-n.Failed():
			case <-time.After(wait.Patience):
			}
			n.Kill()
		}
		if want := "or install a newer Highwater"; err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", role[0], err, want)
		}
	}
}

// A new node replays the level that the cluster once had, one small fetch at a time.
func TestJoinsAfterLoweredFeatureLevel(t *testing.T) {
	t.Parallel()
	leader := start(t, formatWith(t, latestLevel(), allowUnstable))
	admin := kadm.NewClient(client(t, leader))
	for i := range 20 {
		_, err := admin.CreateTopic(patient(t), 1, 1, nil, fmt.Sprint("t", i))
		noError(t, err)
	}
	lowerLevel(t, leader)
	stop(t, start(t, emptyNode(t, leader, append(onlyBroker, "controller.quorum.fetch.max.bytes=1")...)))
}
