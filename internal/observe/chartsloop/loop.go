package chartsloop

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/insight/charts"
	"github.com/highwater/highwater/internal/insight/lag"
	"github.com/highwater/highwater/internal/insight/meter"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/replica"
)

const quantile = 0.99

// Options has the sources of a history.
type Options struct {
	Replicas *replica.Set
	Requests *meter.Requests
	Image    func() *metadata.Image
	Lags     func(context.Context) lag.Report
}

// Loop keeps a history from Start on. The zero value has none.
type Loop struct {
	o       Options
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu                    sync.Mutex
	history               *charts.History
	pace                  charts.Pace
	produce, pause, fetch meter.Interval
}

// Start begins the history.
func (l *Loop) Start(o Options) {
	l.mu.Lock()
	defer l.mu.Unlock()
	ctx, cancel := context.WithCancel(context.Background())
	l.o, l.cancel, l.history = o, cancel, charts.New(time.Now())
	o.Replicas.WatchTraffic()
	lagDue := make(chan charts.Slot)
	l.running.Go(func() { l.run(ctx, lagDue) })
	l.running.Go(func() {
		for slot := range lagDue {
			l.addLags(slot, o.Lags(ctx))
		}
	})
}

// Stop ends the goroutines of Start, and waits for them.
func (l *Loop) Stop() {
	l.cancel()
	l.running.Wait()
}

func (l *Loop) run(ctx context.Context, lagDue chan<- charts.Slot) {
	defer close(lagDue)
	for {
		next := charts.SlotOf(time.Now()) + 1
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Until(next.Start())):
		}
		if now := time.Now(); l.sample(now) {
			select {
			case lagDue <- charts.SlotOf(now):
			default: // the last measurement is still running
			}
		}
	}
}

func (l *Loop) sample(now time.Time) (lagDue bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.history.Due(now) {
		return false
	}
	var s charts.Sample
	l.o.Replicas.TakeTraffic(func(topic string, c replica.Counts) {
		s.Topics = append(s.Topics, charts.Traffic{
			Topic: topic, BytesIn: c[replica.BytesIn], BytesOut: c[replica.BytesOut],
			RecordsIn: c[replica.MessagesIn], BytesCopied: c[replica.ReplicationBytesIn],
		})
		if !kafka.IsInternalTopic(topic) { // idle consumers commit too
			l.pace.Wake()
		}
	})
	if a := l.o.Requests.Find(kmsg.Produce.Int16()); a != nil {
		s.ProduceTime = float32(l.produce.TakeQuantile(&a.Total, quantile))
		s.QuotaPause = float32(l.pause.TakeQuantile(&a.Throttle, quantile))
	}
	if a := l.o.Requests.Find(meter.FetchConsumer); a != nil {
		s.FetchTime = float32(l.fetch.TakeQuantile(&a.Local, quantile))
	}
	l.history.Add(now, s)
	return l.pace.Due(charts.SlotOf(now))
}

func (l *Loop) addLags(began charts.Slot, r lag.Report) {
	image, positions := l.o.Image(), 0
	lags := make([]charts.Lag, len(r.Groups))
	for i, g := range r.Groups {
		lags[i] = charts.Lag{Group: g.Name, Records: g.Records, Seconds: g.Seconds}
		if g.Partial && (g.Records == 0 || g.Cause == lag.Offline) { // it would look like a recovery
			lags[i].Records, lags[i].Seconds = charts.Unknown, charts.Unknown
		}
		for _, t := range g.Topics {
			lags[i].Topics = append(lags[i].Topics, t.Name)
			if topic := image.Topic(t.Name); topic != nil {
				positions += topic.Len()
			}
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.history.AddLags(lags)
	l.pace.Measured(began, lags, positions)
}

// Read answers a valid query. It returns nil if there is no history.
func (l *Loop) Read(q charts.Query, a charts.Access) *charts.Report {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.history == nil {
		return nil
	}
	l.pace.Wake()
	return new(l.history.Read(q, a))
}
