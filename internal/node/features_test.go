package node_test

import (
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
	expectRefusedLevel(t, c, "It is that of "+c.MetadataLogDir+"/"+raftloop.BootstrapFile)

	c = format(t)
	voters := raft.VoterSet{}.With(raft.Voter{Key: raft.ReplicaKey{ID: 1, Directory: kafka.UUID{0: 9}}, MaxKRaft: 2})
	noError(t, os.Remove(firstSnapshot(c)))
	noError(t, raftloop.FormatBootstrap(osfs.New(""), path.Dir(firstSnapshot(c)), time.Now(), voters, 2))
	expectRefusedLevel(t, c, "kraft.version 2 is not supported.")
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
	lower := kadm.FeatureUpdate{Feature: metadata.MetadataVersionFeature, MaxVersionLevel: int16(metadata.LatestProductionVersion), UpgradeType: 2}
	updated, err := kadm.NewClient(client(t, n)).UpdateFeatures(patient(t), false, lower)
	noError(t, err)
	noError(t, updated.Error())
	stop(t, n)
	stop(t, start(t, this))
}

// TestJoinsWithUnknownFeatureLevel starts a controller that learns of the level only from the
// quorum.
func TestJoinsWithUnknownFeatureLevel(t *testing.T) {
	t.Parallel()
	first := formatWith(t, latestLevel(), allowUnstable)
	leader := start(t, first)
	home := t.TempDir()
	c := configure(t, home, "node.id=2", "process.roles=controller", "listeners=CONTROLLER://127.0.0.1:0",
		"controller.quorum.voters=", "controller.quorum.bootstrap.servers="+leader.Addr("CONTROLLER"))
	noError(t, os.MkdirAll(c.MetadataLogDir, 0o755))
	meta := "version=1\ncluster.id=node-test-cluster-AAAA\nnode.id=2\ndirectory.id=" + kafka.UUID{0: 8}.String() + "\n"
	noError(t, os.WriteFile(c.MetadataLogDir+"/meta.properties", []byte(meta), 0o644))
	n, err := node.Start(patient(t), node.Options{Config: c, FS: osfs.New(""), Log: slog.New(slog.DiscardHandler)})
	if err == nil {
		defer n.Kill()
		select {
		case err = <-n.Failed():
		case <-time.After(wait.Patience):
		}
	}
	if want := "metadata.version 34 (4.5-IV0) is not supported."; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}
