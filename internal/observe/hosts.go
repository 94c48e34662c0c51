package observe

import (
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"
)

// KnownHost returns the host name of a request, and false if another web site may have pointed that
// name at this machine (DNS rebinding). With TLS, the certificate prevents that. names are hosts,
// hosts with ports, or URLs.
func KnownHost(r *http.Request, names []string) (host string, known bool) {
	host = hostOf(r.Host)
	if _, err := netip.ParseAddr(host); err == nil || r.TLS != nil || host == "localhost" {
		return host, true
	}
	return host, slices.ContainsFunc(names, func(name string) bool { return hostOf(name) == host })
}

func hostOf(s string) string {
	if u, err := url.Parse(s); err == nil && u.Host != "" {
		s = u.Host
	}
	if host, _, err := net.SplitHostPort(s); err == nil {
		s = host
	}
	return strings.ToLower(strings.TrimSuffix(strings.Trim(s, "[]"), "."))
}

// rebound reports whether a request may come from another web site, by way of a browser on this
// machine. That matters if only the loopback address protects the listener.
func (s *Server) rebound(r *http.Request) bool {
	if s.opts.Open || len(s.opts.Users) > 0 || r.Host == "" { // browsers always name a host
		return false
	}
	if r.URL.Path == metricsPath && fromPrometheus(r) {
		return false
	}
	var names []string
	if s.opts.Hosts != nil {
		names = s.opts.Hosts()
	}
	if machine, err := os.Hostname(); err == nil {
		names = append(slices.Clip(names), machine)
	}
	_, known := KnownHost(r, names)
	return !known
}

// fromPrometheus recognizes a scrape. A page can't imitate one: the browser sets Accept-Encoding
// itself (the Fetch standard forbids the header), and never to gzip alone.
func fromPrometheus(r *http.Request) bool {
	return r.Header.Get("X-Prometheus-Scrape-Timeout-Seconds") != "" && r.Header.Get("Accept-Encoding") == "gzip"
}
