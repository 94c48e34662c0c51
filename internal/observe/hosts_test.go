package observe

import (
	"net/http/httptest"
	"testing"
)

func TestHostNames(t *testing.T) {
	o := options()
	o.Hosts = func() []string { return []string{"node.test", "https://proxy.test/kafka"} }
	s := &Server{opts: o, agent: newAgent(o.Metrics), working: make(chan struct{}, 1)}
	f := func(host string, want int) {
		t.Helper()
		for path, want := range map[string]int{"/metrics": want, "/health": want, "/jolokia/version": want, "/livez": 200} {
			r, w := httptest.NewRequest("GET", path, nil), httptest.NewRecorder()
			r.Host = host
			r.SetBasicAuth("a", "sesame")
			s.handle(w, r)
			if w.Code != want {
				t.Errorf("%s%s: got %d %s, want %d", host, path, w.Code, w.Body, want)
			}
		}
	}
	for _, host := range []string{"", "localhost", "LocalHost.:9404", "127.0.0.1:9404", "[::1]:9404", "[::1]", "node.test:1", "proxy.test"} {
		f(host, 200)
	}
	for _, host := range []string{"other.test", "localhost.other.test:9404", "127.0.0.1.other.test"} {
		f(host, 403)
	}
	s.opts.Users = map[string]string{"a": "sesame"} // the refusal's advice
	f("other.test", 200)
}

// Prometheus may scrape through a proxy that passes its own name on.
func TestScrapeUnderAnyName(t *testing.T) {
	s := &Server{opts: options(), working: make(chan struct{}, 1)}
	f := func(path, timeout, encodings string, want int) {
		t.Helper()
		r, w := httptest.NewRequest("GET", "http://kafka.monitoring.svc"+path, nil), httptest.NewRecorder()
		r.Header.Set("X-Prometheus-Scrape-Timeout-Seconds", timeout)
		r.Header.Set("Accept-Encoding", encodings)
		s.handle(w, r)
		if w.Code != want {
			t.Errorf("%s with %q and %q: got %d, want %d", path, timeout, encodings, w.Code, want)
		}
	}
	f("/metrics", "10", "gzip", 200)
	f("/metrics", "", "gzip", 403)
	f("/health", "10", "gzip", 403)
	f("/metrics", "10", "gzip, deflate", 403) // a page can add the first header
	f("/metrics", "10", "identity", 403)      // and a Range
}
