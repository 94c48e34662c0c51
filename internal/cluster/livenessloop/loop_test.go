package livenessloop

import (
	"io"
	"log/slog"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/liveness"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
)

// Broker 1 leads a partition, has no controller, and loses a follower. The replicas are waiting for
// a disk, which must hold up neither the evidence nor the pings.
func TestSlowReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var pings atomic.Int32
		verdicts, disk := make(chan liveness.Followers, 10), make(chan struct{})
		l := New(Options{
			ID: 1, Log: slog.New(slog.DiscardHandler), Report: func([]byte) {}, Dirs: func() []Dir { return nil },
			Ping: func(_ kafka.BrokerID, _ kmsg.Request, _ time.Duration, done func(kmsg.Response, error)) {
				pings.Add(1)
				done(nil, syscall.ECONNREFUSED)
			},
			Followers: func(f liveness.Followers) {
				verdicts <- f
				<-disk
			},
		})
		d := metadatatest.NewDelta(t)
		metadatatest.Replay(t, d, metadatatest.Topic(1, "t"), metadatatest.Partition(1, 0, 1, 2))
		image, changes := d.Apply()
		l.Apply(metadata.Empty(), image, changes)
		l.Start()
		for round := range int64(3) {
			l.Answered(liveness.LeaderAnswered, 2, time.Time{}, nil)
			synctest.Wait()
			before := pings.Load()
			l.Answered(liveness.LeaderAnswered, 2, time.Time{}, io.EOF)
			<-time.After(2 * time.Second)
			if got := l.Verdicts(liveness.FollowerLost); pings.Load() == before || got != round+1 {
				t.Errorf("round %d: %d pings, %d verdicts", round, pings.Load()-before, got)
			}
		}
		close(disk)
		l.Close()
		<-verdicts
		if newest := <-verdicts; !slices.Equal(newest.Lost, []kafka.BrokerID{2}) || len(verdicts) > 0 {
			t.Errorf("the replicas got %+v, and %d more", newest, len(verdicts))
		}
	})
}
