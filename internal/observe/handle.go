package observe

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/klauspost/compress/gzip"

	"github.com/highwater/highwater/internal/observe/jolokia"
)

const metricsPath = "/metrics"

func (s *Server) handle(w http.ResponseWriter, r *http.Request) {
	defer func() {
		if p := recover(); p != nil { // net/http would only log it at the debug level
			s.opts.Log.Error("HTTP request caused a panic", "path", r.URL.Path, "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
			panic(http.ErrAbortHandler)
		}
	}()
	w.Header().Set("Cache-Control", "no-store")
	if s.opts.Agent != nil {
		s.handleAgent(w, r)
		return
	}
	if site := s.opts.Site; site != nil && !s.opts.Open && site.Owns(r.URL.Path) {
		if !site.Serve(w, r, s.admits(r)) {
			askForPassword(w)
		}
		return
	}
	beans := s.opts.Jolokia && jolokia.Serves(r.URL.Path)
	switch path := r.URL.Path; {
	case r.Method != http.MethodGet && r.Method != http.MethodHead && (!beans || r.Method != http.MethodPost):
		w.Header().Set("Allow", "GET, HEAD")
		http.Error(w, "use GET", http.StatusMethodNotAllowed)
	case s.opts.Probes[path] != nil:
		answer(w, r, s.opts.Probes[path])
	case s.opts.Open && path != metricsPath:
		paths := append(slices.Sorted(maps.Keys(s.opts.Probes)), metricsPath)
		http.Error(w, "with highwater.http.open, the only paths are "+strings.Join(paths, " "), http.StatusForbidden)
	case s.rebound(r):
		http.Error(w, "without a password, this listener doesn't answer to that host name; use localhost or an IP address, "+
			"or set highwater.http.users", http.StatusForbidden)
	case !s.admits(r):
		askForPassword(w)
	case beans:
		s.limited(w, r, s.agent.ServeHTTP)
	case path == metricsPath && s.opts.Scrape != nil:
		s.limited(w, r, s.opts.Scrape)
	case path == metricsPath:
		s.limited(w, r, s.scrape)
	case s.opts.Checks[path] != nil:
		s.limited(w, r, func(w http.ResponseWriter, r *http.Request) { answer(w, r, s.opts.Checks[path]) })
	default:
		paths := slices.Concat([]string{metricsPath}, slices.Sorted(maps.Keys(s.opts.Probes)), slices.Sorted(maps.Keys(s.opts.Checks)))
		text := "unknown path; use one of " + strings.Join(paths, " ")
		if s.opts.Site != nil {
			text += "\nThe console is at /. A proxy must remove its own prefix from the path."
		}
		http.Error(w, text, http.StatusNotFound)
	}
}

func askForPassword(w http.ResponseWriter) {
	w.Header().Set("WWW-Authenticate", `Basic realm="Highwater", charset="UTF-8"`)
	http.Error(w, "send a name and a password from highwater.http.users", http.StatusUnauthorized)
}

// admits checks the password. It compares hashes, so that its time doesn't reveal the length.
func (s *Server) admits(r *http.Request) bool {
	if len(s.opts.Users) == 0 {
		return true
	}
	name, sent, _ := r.BasicAuth()
	password, known := s.opts.Users[name]
	got, want := sha256.Sum256([]byte(sent)), sha256.Sum256([]byte(password))
	return subtle.ConstantTimeCompare(got[:], want[:]) == 1 && known
}

func answer(w http.ResponseWriter, r *http.Request, q Check) {
	var body any
	var yes bool
	query, err := url.ParseQuery(r.URL.RawQuery) // URL.Query would drop bad parameters silently
	if err == nil {
		body, yes, err = q(r.Context(), query)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	if !yes {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	_ = json.NewEncoder(w).Encode(body) // only fails if the client is gone
}

func (s *Server) scrape(w http.ResponseWriter, r *http.Request) {
	profile, ok := profiles[r.URL.Query().Get("profile")]
	if !ok {
		http.Error(w, "profile must be strimzi, confluent or reporter", http.StatusBadRequest)
		return
	}
	SendMetrics(w, r, func(to io.Writer) error {
		out := NewWriter(to, profile)
		s.opts.Metrics(r.Context(), out)
		return out.Flush()
	})
}

// SendMetrics answers a scrape with the text from write, compressed if the client accepts that.
func SendMetrics(w http.ResponseWriter, r *http.Request, write func(io.Writer) error) {
	w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
	var to io.Writer = w
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		w.Header().Set("Content-Encoding", "gzip")
		z, _ := gzip.NewWriterLevel(w, gzip.BestSpeed) // the level is valid
		defer z.Close()
		to = z
	}
	_ = write(to) // only fails if the client is gone
}
