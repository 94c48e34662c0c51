package otlp

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/backoff"
)

// The limits are guesses.
const (
	queueBytes  = 16 << 20
	batchBytes  = 1 << 20 // a single push may be longer
	requestTime = 10 * time.Second
	attempts    = 4 // with pauses of 1, 2 and 4 seconds
	stopTime    = 2 * time.Second
	warnEvery   = time.Minute
)

// Exporter queues pushes and sends them in batches.
type Exporter struct {
	to     *Endpoint
	log    *slog.Logger
	client *http.Client

	wake     chan struct{} // holds an element if the queue may have grown
	stopping chan struct{}
	cancel   context.CancelFunc // ends the request in flight
	running  sync.WaitGroup
	// warned and remarked limit the two kinds of warnings. They belong to the goroutine.
	warned, remarked time.Time

	mu    sync.Mutex // guards the fields below
	queue [][]byte   // oldest first
	stats Stats
}

// Stats counts pushes since the start.
type Stats struct {
	Exported int64
	// The dropped pushes: for newer ones, because the endpoint has refused them, or because it has
	// failed all attempts.
	Displaced, Rejected, Failed int64

	QueuedBytes int64
}

// New returns an exporter that only queues until it is started.
func New(to *Endpoint, log *slog.Logger) *Exporter {
	return &Exporter{to: to, log: log, wake: make(chan struct{}, 1), stopping: make(chan struct{}), client: &http.Client{
		Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, IdleConnTimeout: time.Minute},
		Timeout:   requestTime,
		// A redirect would take the headers, with their secrets, to another host.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// Start starts the goroutine.
func (e *Exporter) Start() {
	ctx, cancel := context.WithCancel(context.Background())
	e.cancel = cancel
	e.running.Go(func() { e.run(ctx) })
}

// Stop sends what is queued, for at most stopTime or until ctx ends.
func (e *Exporter) Stop(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, stopTime)
	defer cancel()
	context.AfterFunc(ctx, e.cancel)
	close(e.stopping)
	e.running.Wait()
	e.client.CloseIdleConnections()
}

// Export queues an encoded ExportMetricsServiceRequest, and keeps its memory. It never blocks. If
// the queue is full, it drops the oldest pushes.
func (e *Exporter) Export(metrics []byte) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for len(e.queue) > 0 && e.stats.QueuedBytes+int64(len(metrics)) > queueBytes {
		e.pop()
		e.stats.Displaced++
	}
	e.queue = append(e.queue, metrics)
	e.stats.QueuedBytes += int64(len(metrics))
	select {
	case e.wake <- struct{}{}:
	default:
	}
}

// Stats returns the counters.
func (e *Exporter) Stats() Stats {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.stats
}

// pop removes the oldest push. The caller holds mu.
func (e *Exporter) pop() []byte {
	oldest := e.queue[0]
	e.queue[0], e.queue = nil, e.queue[1:]
	e.stats.QueuedBytes -= int64(len(oldest))
	return oldest
}

func (e *Exporter) takeBatch() (batch [][]byte) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for size := 0; len(e.queue) > 0; {
		size += len(e.queue[0])
		if size > batchBytes && len(batch) > 0 {
			break
		}
		batch = append(batch, e.pop())
	}
	return batch
}

func (e *Exporter) run(ctx context.Context) {
	for last := false; !last; {
		select {
		case <-e.wake:
		case <-e.stopping:
			last = true
		}
		for batch := e.takeBatch(); batch != nil; batch = e.takeBatch() {
			e.send(ctx, batch)
		}
	}
}

// send sends pushes in one request. Protobuf joins the lists of messages that follow each other.
func (e *Exporter) send(ctx context.Context, batch [][]byte) {
	body := slices.Concat(batch...)
	a := e.post(ctx, body)
	retries := backoff.Unlimited(time.Second)
	for attempt := 1; attempt < attempts && retriable(a.status) && e.pause(max(retries.Pause(attempt-1), a.wait)); attempt++ {
		a = e.post(ctx, body)
	}
	counter := &e.stats.Rejected // also after a partial success, which doesn't say whose points it was
	switch {
	case a.err == nil:
		counter = &e.stats.Exported
	case retriable(a.status):
		counter = &e.stats.Failed
	case len(batch) > 1 && (a.status == http.StatusBadRequest || a.status == http.StatusRequestEntityTooLarge):
		// One client's bad metrics must not take those of the others along.
		e.send(ctx, batch[:len(batch)/2])
		e.send(ctx, batch[len(batch)/2:])
		return
	}
	if a.err != nil && time.Since(e.warned) >= warnEvery {
		e.warned = time.Now()
		e.log.Warn("dropping client metrics; check highwater.telemetry.otlp.endpoint and its headers", "host", e.to.URL.Host, "error", a.err)
	} else if a.warning != "" && time.Since(e.remarked) >= warnEvery {
		e.remarked = time.Now()
		e.log.Warn("the endpoint accepts client metrics with a warning", "host", e.to.URL.Host, "warning", a.warning)
	}
	e.count(counter, len(batch))
	if a.wait > 0 {
		e.pause(a.wait) // it holds for the next batch too
	}
}

func (e *Exporter) count(counter *int64, pushes int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	*counter += int64(pushes)
}

// retriable has OTLP's rule. The status is 0 if there was no answer.
func retriable(status int) bool {
	return slices.Contains([]int{0, http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout}, status)
}

// pause returns false at once if the exporter is stopping.
func (e *Exporter) pause(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-e.stopping:
		return false
	}
}

func (e *Exporter) post(ctx context.Context, body []byte) answer {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, e.to.URL.String(), bytes.NewReader(body))
	if err != nil {
		return answer{err: errors.New("invalid URL")}
	}
	req.Header = e.to.Header.Clone()
	resp, err := e.client.Do(req)
	if withURL, ok := errors.AsType[*url.Error](err); ok {
		err = withURL.Err // the URL's query may contain a key
	}
	if err != nil {
		return answer{err: err}
	}
	defer resp.Body.Close()
	return answerOf(resp)
}
