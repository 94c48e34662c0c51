package agents

import (
	"bytes"
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/observe"
	"github.com/highwater/highwater/internal/observe/jolokia"
	"github.com/highwater/highwater/internal/observe/rulefile"
)

// scrapeTime limits the work for a scrape, so that the server still has the time to send it.
const scrapeTime = 20 * time.Second

// exporter answers the scrapes of jmx_exporter's port.
type exporter struct {
	node    Node
	path    string
	version rulefile.Version
	server  map[string]string // the section httpServer that is in force

	reloads, failedReloads atomic.Int64

	turn   chan struct{} // has capacity 1; its holder may use the fields below
	text   []byte        // of the file when it was last read, even if it is invalid
	mapper *rulefile.Mapper
	stream jolokia.Stream
	warned bool // of a failed rule in this file
}

// onlyMetrics serves a scrape on every path, except for the health check of Prometheus' library.
func onlyMetrics(scrape http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/-/healthy" {
			_, _ = io.WriteString(w, "Exporter is healthy.\n") // only fails if the client is gone
			return
		}
		scrape(w, r)
	}
}

func (e *exporter) scrape(w http.ResponseWriter, r *http.Request) {
	start := time.Now()
	ctx, cancel := context.WithTimeout(r.Context(), scrapeTime)
	defer cancel()
	samples, err := e.collect(ctx)
	if samples == nil {
		http.Error(w, "an earlier scrape is still running; try again", http.StatusServiceUnavailable)
		return
	}
	took, failed := time.Since(start), int64(0)
	if err != nil {
		failed = 1
	}
	names := r.URL.Query()["name[]"]
	wanted := func(name string) bool { return len(names) == 0 || slices.Contains(names, name) }
	observe.SendMetrics(w, r, func(to io.Writer) error {
		own := observe.NewAgentWriter(to, func(string) bool { return false }, func(name string) bool { return !strings.HasPrefix(name, "go_") && wanted(name) })
		own.Gauge("jmx_scrape_duration_seconds", "Time for reading the MBeans and applying the rules.").Float(took.Seconds())
		own.Gauge("jmx_scrape_error", "1 if series are missing. The node's log has the reason.").Int(failed)
		own.Counter("jmx_config_reload_success_total", "Changes of the rule file that were applied.").Int(e.reloads.Load())
		own.Counter("jmx_config_reload_failure_total", "Changes of the rule file that could not be used.").Int(e.failedReloads.Load())
		own.Process(own.Beans("kafka.server", "KafkaServer"))
		return errors.Join(own.Flush(), samples.Write(to, wanted))
	})
}

// collect returns no samples if it doesn't get its turn.
func (e *exporter) collect(ctx context.Context) (*rulefile.Samples, error) {
	select {
	case e.turn <- struct{}{}:
		defer func() { <-e.turn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	e.reload()
	samples, err := e.mapper.Map(ctx, func(add jolokia.AddFunc) { e.node.Metrics.Each(ctx, &e.stream, add) })
	if err != nil && !errors.Is(err, context.Canceled) && !e.warned {
		e.warned = true
		e.node.Log.Warn("a scrape lacks series, because the rules could not be applied", "file", e.path, "error", err)
	}
	return samples, err
}

// reload applies a changed file. Operators replace it without a restart.
func (e *exporter) reload() {
	text, err := os.ReadFile(e.path)
	if bytes.Equal(text, e.text) {
		return
	}
	e.text = text
	var file *rulefile.File
	if err == nil && len(text) == 0 { // it is being written, and would export everything
		err = errors.New("the file is empty")
	} else if err == nil {
		file, err = rulefile.Parse(text, e.version)
	}
	if err != nil {
		e.failedReloads.Add(1)
		e.node.Log.Warn("could not reload a rule file; keeping the previous rules", "file", e.path, "error", err)
		return
	}
	e.mapper, e.warned = rulefile.NewMapper(file), false
	e.reloads.Add(1)
	e.node.Log.Info("reloaded a rule file", "file", e.path)
	for _, problem := range file.Problems {
		e.node.Log.Warn("a rule file applies only in part", "file", e.path, "reason", problem)
	}
	if !maps.Equal(file.Server, e.server) {
		e.node.Log.Warn("httpServer has changed in a rule file; restart the node to apply its TLS and password", "file", e.path)
	}
}
