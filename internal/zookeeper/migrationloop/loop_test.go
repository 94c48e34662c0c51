package migrationloop

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/zookeeper/migration"
	"github.com/highwater/highwater/internal/zookeeper/znode"
)

// brokenZooKeeper fails each read with err, or hangs if that is nil.
type brokenZooKeeper struct {
	ZooKeeper
	err            error
	reads, hanging atomic.Int32
}

func (z *brokenZooKeeper) Read(ctx context.Context, _ ...string) (znode.Tree, error) {
	z.reads.Add(1)
	if z.err != nil {
		return nil, z.err
	}
	z.hanging.Add(1)
	defer z.hanging.Add(-1)
	<-ctx.Done()
	return nil, ctx.Err()
}

// start returns a standby whose image is from epoch 1, before the copy.
func start(t *testing.T, z ZooKeeper, log io.Writer) *Loop {
	l := Start(Options{ZooKeeper: z, Log: slog.New(slog.NewTextHandler(log, nil)),
		Driver: migration.Options{NodeID: 1, Voters: func() []kafka.BrokerID { return []kafka.BrokerID{1} }}})
	t.Cleanup(l.Close)
	d := metadata.NewDelta(metadata.Empty())
	for i, r := range []schema.Record{
		&schema.FeatureLevelRecord{Name: metadata.MetadataVersionFeature, FeatureLevel: int16(metadata.LastZkVersion)},
		&schema.ZkMigrationStateRecord{ZkMigrationState: int8(metadata.PreMigration)},
	} {
		if err := d.Replay(metadata.Provenance{Offset: kafka.Offset(i), Epoch: 1}, r); err != nil {
			t.Fatal(err)
		}
	}
	image, _ := d.Apply()
	l.SetImage(image)
	return l
}

func TestFrozenZooKeeper(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		z := &brokenZooKeeper{}
		l := start(t, z, io.Discard)
		f := func(epoch kafka.LeaderEpoch, local bool, reads, hanging int32) {
			t.Helper()
			l.Lead(epoch, local)
			time.Sleep(time.Minute)
			if z.reads.Load() != reads || z.hanging.Load() != hanging || (l.Status() != nil) != local {
				t.Errorf("%d reads, %d hanging, status %v", z.reads.Load(), z.hanging.Load(), l.Status())
			}
		}
		f(0, false, 0, 0) // a standby never connects
		f(1, true, 1, 1)  // it has a status although the read hangs
		f(1, true, 1, 1)  // the same epoch goes on
		f(2, false, 1, 0) // the read ends with the epoch
		f(3, true, 1, 0)  // an image from an older epoch may lack records
	})
}

func TestRetriesAndWarnsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		z := &brokenZooKeeper{err: errors.New("connection refused")}
		l := start(t, z, &log)
		l.Lead(1, true)
		time.Sleep(time.Minute)
		l.Close()
		if n := z.reads.Load(); n < 10 || n > 30 {
			t.Errorf("%d reads in a minute", n)
		}
		if n := strings.Count(log.String(), "connection refused"); n != 1 {
			t.Errorf("%d warnings:\n%s", n, &log)
		}
	})
}
