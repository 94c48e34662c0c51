package tieredloop

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/tiered"
	"github.com/highwater/highwater/internal/tiered/remote"
	"github.com/highwater/highwater/internal/vfs"
)

// Options configures a Loop.
type Options struct {
	ID                kafka.BrokerID
	Config            func() *config.Broker
	Replicas          func() *replica.Set
	Store             tiered.Store
	Cache             config.RemoteCache
	ResponseBytes     int64 // for remote records that wait for their clients
	MaxCopiers        int   // see remote.Options
	FS                vfs.FS
	Catalog           CatalogSettings
	HoldsDeletions    func(*metadata.Image) bool
	NeverDeletes      bool
	Cluster           func() string
	MetadataTime      func(kafka.Offset) int64
	RecoveryEpochStep kafka.LeaderEpoch
	OfOriginal        func(segment kafka.UUID, leader kafka.LeaderEpoch) bool
	// Send sends a request to a broker, and Ask to the active controller.
	Send  func(to kafka.BrokerID, req kmsg.Request, done func(kmsg.Response, error))
	Ask   func(req kmsg.Request, deadline time.Time, done func(kmsg.Response, error))
	NewID func() kafka.UUID
	Log   *slog.Logger
}

// Loop is a Manager with its goroutines.
type Loop struct {
	*remote.Manager
	o      Options
	ctx    context.Context
	cancel context.CancelFunc
	mu     sync.Mutex // keeps goroutines from starting after Stop
	wait   sync.WaitGroup
}

// New returns a Loop that has not started.
func New(o Options) *Loop {
	l := &Loop{o: o}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	l.Manager = remote.New(remote.Options{
		ID: o.ID, Replicas: o.Replicas, Config: o.Config, Store: timedStore{o.Store}, Topic: topic{&l.o}, Partitions: o.Catalog.Partitions,
		AwaitMetadata: l.awaitMetadata, HoldsDeletions: o.HoldsDeletions, RecoveryEpochStep: o.RecoveryEpochStep,
		NeverDeletes: o.NeverDeletes, Cluster: o.Cluster, MetadataTime: o.MetadataTime,
		OfOriginal: o.OfOriginal, MaxCopiers: o.MaxCopiers, Reads: readOptions(&l.o), Await: awaitEnd,
		Go: l.run, Sleep: sleep, Now: time.Now, NewID: o.NewID, Info: o.Log.Info, Warn: o.Log.Warn,
	})
	return l
}

func (l *Loop) run(f func(context.Context)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ctx.Err() == nil {
		l.wait.Go(func() { f(l.ctx) })
	}
}

// Start begins the work. The broker's listeners should be serving.
func (l *Loop) Start() {
	l.run(topic{&l.o}.keepCreated)
	l.run(func(ctx context.Context) {
		for l.Tick(); sleep(ctx, remote.TickInterval) == nil; {
			l.Tick()
		}
	})
}

// Stop ends the work. The next leader cleans up after an upload that was under way.
func (l *Loop) Stop() {
	l.mu.Lock()
	l.cancel()
	l.mu.Unlock()
	done := make(chan struct{})
	go func() {
		l.wait.Wait()
		l.Close()
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(stopPatience):
		l.o.Log.Warn("remote storage doesn't answer; closing the logs without waiting for it")
	}
}

// stopPatience is a guess. No context ends a call that hangs in a network file system, and that
// must not cost the broker its clean shutdown. If the call returns, it finds its context ended.
const stopPatience = 10 * time.Second

func sleep(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
	return ctx.Err()
}

func awaitEnd(ctx context.Context, w *replica.Wait) error {
	over := make(chan struct{})
	w.Then(func() { close(over) })
	select {
	case <-over:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// await sends a request, and waits for its response.
func await[R kmsg.Response](ctx context.Context, send func(done func(kmsg.Response, error))) (none R, _ error) {
	var resp R
	result := make(chan error, 1)
	send(func(m kmsg.Response, err error) {
		resp, _ = m.(R)
		result <- err
	})
	select {
	case err := <-result:
		return resp, err
	case <-ctx.Done():
		return none, ctx.Err()
	}
}

func askController[R kmsg.Response](ctx context.Context, o *Options, req kmsg.Request) (R, error) {
	req.SetVersion(req.MaxVersion())
	return await[R](ctx, func(done func(kmsg.Response, error)) { o.Ask(req, time.Now().Add(o.Config().RequestTimeout()), done) })
}

// awaitMetadata implements remote.Options.AwaitMetadata. It first waits until a controller that
// was replaced before the call has noticed that.
func (l *Loop) awaitMetadata(ctx context.Context) error {
	if err := sleep(ctx, 2*l.o.Config().ControllerQuorumFetchTimeout()); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, l.o.Config().RequestTimeout())
	defer cancel()
	req := &kmsg.DescribeQuorumRequest{Topics: []kmsg.DescribeQuorumRequestTopic{{Topic: kafka.ClusterMetadataTopic, Partitions: make([]kmsg.DescribeQuorumRequestTopicPartition, 1)}}}
	resp, err := askController[*kmsg.DescribeQuorumResponse](ctx, &l.o, req)
	if err != nil {
		return err
	}
	if resp.ErrorCode != 0 || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return cmp.Or(withFix(resp.ErrorCode), errUnanswered)
	}
	p := &resp.Topics[0].Partitions[0]
	if p.ErrorCode != 0 || p.HighWatermark <= 0 {
		return cmp.Or(withFix(p.ErrorCode), errors.New("the active controller is new"))
	}
	for l.o.Replicas().Image().Provenance().Offset+1 < p.HighWatermark {
		if err := sleep(ctx, remote.TickInterval); err != nil {
			return fmt.Errorf("wait for the metadata up to offset %d: %w", p.HighWatermark, err)
		}
	}
	return nil
}
