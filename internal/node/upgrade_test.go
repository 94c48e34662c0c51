package node_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// TestUpgradeRegistersLogDirs raises metadata.version from a level without log directories. The
// running broker should register its directory, and keep its epoch.
func TestUpgradeRegistersLogDirs(t *testing.T) {
	t.Parallel()
	c := format(t, "broker.heartbeat.interval.ms=100")
	oldest, err := schema.AppendFrame(nil, &schema.FeatureLevelRecord{Name: metadata.MetadataVersionFeature, FeatureLevel: int16(metadata.MinVersion)}, 0)
	if err == nil {
		err = raftloop.FormatBootstrap(osfs.New(""), c.MetadataLogDir+"/__cluster_metadata-0", time.Now(), raft.VoterSet{}, 0, oldest)
	}
	if err != nil {
		t.Fatal(err)
	}
	n := start(t, c)
	defer stop(t, n)
	cl := client(t, n)
	defer cl.Close()
	epoch := n.Image().Broker(1).Epoch
	registration := func() string {
		b := n.Image().Broker(1)
		return fmt.Sprint(len(b.LogDirs), b.Epoch, b.Fenced)
	}
	wait.Equal(t, fmt.Sprint(0, epoch, false), registration)

	req := kmsg.NewPtrUpdateFeaturesRequest()
	req.FeatureUpdates = []kmsg.UpdateFeaturesRequestFeatureUpdate{
		{Feature: metadata.MetadataVersionFeature, MaxVersionLevel: int16(metadata.LatestProductionVersion), UpgradeType: 1},
	}
	if r, err := req.RequestWith(t.Context(), cl); err != nil || r.ErrorCode != 0 {
		t.Fatalf("upgrade: %v, %+v", err, r)
	}
	wait.Equal(t, fmt.Sprint(1, epoch, false), registration)
}
