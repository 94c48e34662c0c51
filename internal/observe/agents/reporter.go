package agents

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/observe"
	"github.com/highwater/highwater/internal/observe/rulefile"
)

// reporter answers the scrapes of Strimzi's metrics reporter.
type reporter struct {
	node Node

	mu      sync.Mutex
	text    string            // the newest allow list, even if it is invalid
	allowed *rulefile.Pattern // the newest valid one
}

func reporterListens(c *config.Broker) bool {
	enable, _ := c.Static(config.ReporterPrefix + "listener.enable")
	return c.UsesStrimziReporter() && !strings.EqualFold(strings.TrimSpace(enable), "false")
}

func configureReporter(p *Port, c *config.Broker) error {
	o, r := options(c.WithPrefix(config.ReporterPrefix)), new(reporter)
	address, plain := strings.CutPrefix(cmp.Or(strings.TrimSpace(o.take("listener")), "http://:8080"), "http://")
	host, port, err := net.SplitHostPort(address)
	if !plain || err != nil {
		return fmt.Errorf("%slistener must be http://[HOST]:PORT", config.ReporterPrefix)
	}
	if enable := strings.TrimSpace(o.take("listener.enable")); enable != "" && !strings.EqualFold(enable, "true") {
		return fmt.Errorf("%slistener.enable must be true or false", config.ReporterPrefix)
	}
	o.take("allowlist")
	if err := o.checkAllTaken(); err != nil {
		return fmt.Errorf("%s%w", config.ReporterPrefix, err)
	}
	p.handler = func(n Node) http.Handler { r.node = n; return onlyMetrics(r.scrape) }
	_, err = r.update(c)
	return cmp.Or(err, p.setAddress(host, port))
}

// update returns the allow list, which is a dynamic config. It returns each error once.
func (r *reporter) update(c *config.Broker) (*rulefile.Pattern, error) {
	text, set := c.WithPrefix(config.ReporterPrefix)["allowlist"]
	if !set {
		text = ".*"
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if text == r.text && r.allowed != nil {
		return r.allowed, nil
	}
	r.text = text
	var entries []string
	for entry := range strings.SplitSeq(text, ",") {
		entries = append(entries, "(?:"+strings.TrimSpace(entry)+")")
	}
	allowed, err := rulefile.Compile(strings.Join(entries, "|"))
	if err != nil {
		return r.allowed, fmt.Errorf("%sallowlist: %w", config.ReporterPrefix, err)
	}
	r.allowed = allowed
	return allowed, nil
}

func (r *reporter) scrape(w http.ResponseWriter, req *http.Request) {
	list, err := r.update(r.node.Config())
	if err != nil {
		r.node.Log.Warn("keeping the previous allow list of Strimzi's metrics reporter", "error", err)
	}
	var slow error
	allowed := func(name string) bool {
		var groups []string
		if slow == nil {
			groups, slow = list.Match(rulefile.WithoutSuffixes(name))
		}
		return groups != nil
	}
	observe.SendMetrics(w, req, func(to io.Writer) error {
		out := observe.NewAgentWriter(to, allowed, func(name string) bool { return strings.HasPrefix(name, "process_") })
		r.node.Metrics(req.Context(), out)
		return out.Flush()
	})
	if slow != nil {
		r.node.Log.Warn("a scrape lacks series, because the allow list could not be applied", "error", slow)
	}
}
