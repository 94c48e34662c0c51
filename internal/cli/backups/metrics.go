package backups

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/observe"
	"github.com/highwater/highwater/internal/observe/logging"
)

// metrics describes a run. Anybody may read them, so they name no topics.
type metrics struct {
	started              time.Time
	interval, checkEvery time.Duration

	point                                   atomic.Pointer[backup.Summary] // the store's newest, or nil
	points, bytes, lag, gaps, forks, errors atomic.Int64
	lost, checked                           atomic.Int64 // objects, and a Unix time or 0
}

var lackKinds = []backup.LackKind{backup.Behind, backup.Expired, backup.Denied, backup.Torn, backup.Omitted, backup.Forked, backup.Deleted}

func newMetrics(interval time.Duration) *metrics {
	return &metrics{started: time.Now(), interval: interval}
}

// completed counts the gaps, because only one point names each, and a scrape may miss that point.
func (m *metrics) completed(s *backup.Summary) {
	m.point.Store(s)
	m.points.Add(1)
	verdict := backup.Judge(s)
	m.gaps.Add(int64(verdict.Count(backup.Expired)))
	m.forks.Add(int64(verdict.Count(backup.Forked)))
}

func parseListener(text string) (*config.HTTP, error) {
	host, port, _ := net.SplitHostPort(strings.TrimPrefix(text, "http://")) // an error leaves no port
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		return nil, errors.New("write localhost:9406, or :9406 for all addresses of this machine")
	}
	return &config.HTTP{Host: host, Port: int(n), Open: true}, nil
}

func (m *metrics) serve(listener config.HTTP, log *slog.Logger) (*observe.Server, error) {
	alive := func(context.Context, url.Values) (any, bool, error) { return map[string]bool{"ok": true}, true, nil }
	return observe.Listen(observe.Options{
		HTTP: listener, Log: logging.Named(log, logging.HTTP),
		Probes: map[string]observe.Check{"/livez": alive}, Metrics: m.write,
	})
}

func (m *metrics) write(_ context.Context, w *observe.Writer) {
	var verdict backup.Verdict
	timestamp, age := int64(0), time.Since(m.started)
	if p := m.point.Load(); p != nil {
		timestamp, age, verdict = p.Time.Unix(), time.Since(p.Time), backup.Judge(p)
	}
	w.Gauge("highwater_backup_last_point_timestamp_seconds", "Unix time of the newest point, or 0 if there is none.").Int(timestamp)
	w.Gauge("highwater_backup_last_point_age_seconds", "Age of the newest point, or of this process if there is none.").Int(int64(age.Seconds()))
	w.Gauge("highwater_backup_interval_seconds", "The intended time between two points.").Float(m.interval.Seconds())
	checked := m.started
	if at := m.checked.Load(); at != 0 {
		checked = time.Unix(at, 0)
	}
	w.Gauge("highwater_backup_check_age_seconds", "Time since all objects were last read through, or age of this process if they never were.").Int(int64(time.Since(checked).Seconds()))
	w.Gauge("highwater_backup_check_interval_seconds", "The intended time between two such checks, or 0 if there are none.").Float(m.checkEvery.Seconds())
	family := w.Gauge("highwater_backup_lacks", "Partitions, topics or other things that the newest point lacks.")
	for _, kind := range lackKinds {
		family.Int(int64(verdict.Count(kind)), w.Label("kind", string(kind)))
	}
	w.Gauge("highwater_backup_lag_offsets", "Offsets that were left to copy after the last round of fetches.").Int(m.lag.Load())
	w.Counter("highwater_backup_points_total", "Points that this process has completed.").Int(m.points.Load())
	w.Counter("highwater_backup_copied_bytes_total", "Bytes of batches that this process has copied.").Int(m.bytes.Load())
	w.Counter("highwater_backup_gaps_total", "Ranges of offsets that the source deleted before they were copied.").Int(m.gaps.Load())
	w.Counter("highwater_backup_forks_total", "Logs in which the source has lost or replaced records that were copied.").Int(m.forks.Load())
	w.Counter("highwater_backup_lost_objects_total", "Objects that this process has found missing or damaged.").Int(m.lost.Load())
	w.Counter("highwater_backup_errors_total", "Errors that this process has logged and retried.").Int(m.errors.Load())
	w.Process(w.Beans("kafka.server", "KafkaServer"))
}
