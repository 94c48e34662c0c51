package cruisecontrol

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/insight/meter"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/quota/machine"
)

const (
	// writeTimeout limits the time for one report. It is a producer's default for a request.
	writeTimeout = 30 * time.Second
	// createPause is the time between attempts to create the topic, which needs enough brokers.
	// Cruise Control doesn't start without the topic. The value is a guess.
	createPause = 5 * time.Second
)

// Reporter writes the reports of one broker. Set its exported fields before Start.
type Reporter struct {
	Broker   kafka.BrokerID
	Replicas func() *replica.Stats
	Requests *meter.Requests
	Log      *slog.Logger

	settings *Settings
	cancel   context.CancelFunc
	running  sync.WaitGroup
	// Only the goroutine uses the fields below.
	prepared bool      // the topic needn't be created
	warned   time.Time // zero unless the last write has failed
}

// Start begins to report.
func (r *Reporter) Start(s *Settings) {
	ctx, cancel := context.WithCancel(context.Background())
	r.settings, r.cancel = s, cancel
	r.Log.Info("reporting to Cruise Control", "topic", s.topic.name, "interval", s.interval)
	first := r.measure()
	r.running.Go(func() { r.run(ctx, first) })
}

// Stop abandons a report in progress. It does nothing without Start.
func (r *Reporter) Stop() {
	if r.cancel != nil {
		r.cancel()
		r.running.Wait()
	}
}

func (r *Reporter) run(ctx context.Context, last *sample) {
	for pause := time.Duration(0); ; {
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
		var records []*kgo.Record
		if time.Since(last.at) >= r.settings.interval {
			now := r.measure()
			records, last = newReport(r.Broker, last, now), now
		}
		err := r.write(ctx, records)
		if records != nil && ctx.Err() == nil { // other brokers may need the first interval to start
			r.logResult(err)
		}
		pause = r.settings.interval - time.Since(last.at)
		if r.settings.create && !r.prepared {
			pause = min(pause, createPause)
		}
	}
}

func (r *Reporter) measure() *sample {
	s := &sample{replicas: r.Replicas(), at: time.Now(), cpuTime: cpuTime(), cpus: machine.CPUs(runtime.NumCPU())}
	s.addRequests(r.Requests)
	return s
}

// write uses a new client each time. So it notices renewed stores, and a topic with a new ID.
func (r *Reporter) write(ctx context.Context, records []*kgo.Record) error {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	opts, err := r.settings.options()
	if err != nil {
		return err
	}
	cl, err := kgo.NewClient(append(opts, kgo.SoftwareNameAndVersion("highwater", kafka.Release), kgo.DefaultProduceTopic(r.settings.topic.name))...)
	if err != nil {
		return err
	}
	closeClient := sync.OnceFunc(cl.Close) // also fails the records that are in flight
	defer closeClient()
	defer context.AfterFunc(ctx, closeClient)()
	if r.settings.create && !r.prepared {
		if err := r.prepare(ctx, cl); err != nil {
			return fmt.Errorf("create the topic: %w", err)
		}
	}
	err = cl.ProduceSync(ctx, records...).FirstErr()
	r.prepared = err == nil // the topic may have been deleted
	return err
}

// prepare creates or updates the topic. A user who may only write to it can still report.
func (r *Reporter) prepare(ctx context.Context, cl *kgo.Client) error {
	err := r.settings.topic.create(ctx, cl)
	if errors.Is(err, kerr.TopicAlreadyExists) {
		err = r.settings.topic.update(ctx, cl)
	} else if !errors.Is(err, kerr.TopicAuthorizationFailed) {
		return err
	}
	if err != nil && ctx.Err() == nil {
		r.Log.Warn("could not apply "+prefix+"topic.* to the topic", "topic", r.settings.topic.name, "error", err)
	}
	return nil
}

func (r *Reporter) logResult(err error) {
	const repeatAfter = 10 * time.Minute
	if err != nil && time.Since(r.warned) >= repeatAfter {
		r.Log.Warn("Cruise Control gets no metrics from this broker; check the topic, and the address and login in "+prefix+"reporter.*",
			"topic", r.settings.topic.name, "address", r.settings.producer.Get("bootstrap.servers"), "error", err)
		r.warned = time.Now()
	} else if err == nil && !r.warned.IsZero() {
		r.Log.Info("Cruise Control gets metrics again")
		r.warned = time.Time{}
	}
}
