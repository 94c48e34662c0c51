package node_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/node"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/vfs/memfs"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// TestOnlyControllerLosesSyncedRecords crashes the only controller, which is no broker, and zeroes
// a batch below its recovery point.
func TestOnlyControllerLosesSyncedRecords(t *testing.T) {
	t.Parallel()
	f := func(name string, withBroker bool, fromEnd int, refusal string) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			voters := formatCluster(t, 1)[0].StaticMap()["controller.quorum.voters"]
			c := formatCluster(t, 1, "process.roles=controller", "controller.quorum.voters="+voters, "listeners=CONTROLLER://"+voters[len("1@"):],
				"log.flush.offset.checkpoint.interval.ms=10", "metadata.max.idle.interval.ms=5")[0]
			n := start(t, c)
			if withBroker {
				stop(t, startBrokerOf(t, voters))
			}
			before := len(batchesOf(t, c))
			wait.Until(t, "a recovery point after some more batches", func() bool {
				batches := batchesOf(t, c)
				return len(batches) > before+5 && savedRecoveryPoint(c) > batches[before+5].BaseOffset()
			})
			// At the default interval, each no-op record has its own batch. Here they share one
			// when a sync is slow, so the bytes in the file say nothing.
			point, batches := savedRecoveryPoint(c), batchesOf(t, c)
			if after := batches[len(batches)-1].LastOffset() + 1 - point; after*record.HeaderSize < 4096 {
				t.Errorf("a sector of no-op records reaches below the recovery point %d", point)
			}
			n.Kill()
			snapshots, err := filepath.Glob(c.MetadataLogDir + metadataDir + "/*.snapshot")
			noError(t, err)
			for _, name := range snapshots { // Kill closes the log, and a crash doesn't
				noError(t, os.Remove(name))
			}
			zeroSyncedBatch(t, c, fromEnd)
			err = tryStart(t, c, osfs.New(""), wait.Patience)
			var s *node.StartError
			if refusal == "" {
				noError(t, err)
			} else if !errors.As(err, &s) || !strings.Contains(s.Text, refusal) || !strings.Contains(s.Hint, "quorum-recover") {
				t.Errorf("the start: %v", err)
			}
		})
	}
	f("last batch without a copy", false, 1, "")
	f("last batch with a copy", true, 1, "a power failure has destroyed the last sector")
	f("intact batches follow", false, 3, firstSegment)
}

func startBrokerOf(t *testing.T, voters string) *node.Node {
	t.Helper()
	c := configure(t, "m", "log.dirs=m/one", "node.id=2", "process.roles=broker", "listeners=PLAINTEXT://127.0.0.1:0", "controller.quorum.voters="+voters)
	fsys := memfs.New()
	meta := logfile.Meta{Version: 1, ClusterID: "node-test-cluster-AAAA", NodeID: 2, DirectoryID: kafka.UUID{0: 8}}
	noError(t, errors.Join(fsys.MkdirAll("m/one"), logfile.WriteMeta(fsys, "m/one", meta)))
	return startOn(t, c, fsys)
}

// savedRecoveryPoint returns the metadata log's checkpointed recovery point, or 0.
func savedRecoveryPoint(c *config.Broker) kafka.Offset {
	b, _ := os.ReadFile(c.MetadataLogDir + "/recovery-point-offset-checkpoint")
	_, line, _ := strings.Cut(string(b), kafka.ClusterMetadataTopic+" 0 ")
	offset, _ := strconv.ParseInt(strings.TrimSpace(line), 10, 64)
	return offset
}

func batchesOf(t *testing.T, c *config.Broker) (batches []record.Batch) {
	t.Helper()
	rest, err := os.ReadFile(c.MetadataLogDir + metadataDir + firstSegment)
	noError(t, err)
	for {
		var b record.Batch
		if b, rest, err = record.Next(rest); err != nil || b == nil {
			return batches
		}
		batches = append(batches, b)
	}
}

// zeroSyncedBatch ends the metadata log at its recovery point, and zeroes a batch that is counted
// from there.
func zeroSyncedBatch(t *testing.T, c *config.Broker, fromEnd int) {
	t.Helper()
	point := savedRecoveryPoint(c)
	synced := slices.DeleteFunc(batchesOf(t, c), func(b record.Batch) bool { return b.BaseOffset() >= point })
	clear(synced[len(synced)-fromEnd])
	noError(t, os.WriteFile(c.MetadataLogDir+metadataDir+firstSegment, slices.Concat(synced...), 0o644))
}
