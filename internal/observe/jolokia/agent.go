package jolokia

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"
)

// Path is where Jolokia's own agent listens.
const Path = "/jolokia"

// workTime limits the work for an HTTP request, which may repeat a pattern many times. The listener
// would not send a later response anyway.
const workTime = 30 * time.Second

// Serves reports whether a path belongs to the Agent.
func Serves(path string) bool { return path == Path || strings.HasPrefix(path, Path+"/") }

// Agent answers HTTP requests, also concurrently.
type Agent struct {
	// Collect adds the current values.
	Collect func(context.Context, *Beans)
	// Started is when the counts of meters were 0.
	Started time.Time
	// Policy limits who may read what.
	Policy Policy
	// Defaults holds options for requests that lack them.
	Defaults map[string]string

	rates rates
}

// ServeHTTP answers a GET or a POST. As with Jolokia, the status of a request is in the body.
func (a *Agent) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json; charset=utf-8")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	out := json.NewEncoder(w) // only fails if the client is gone
	if f := a.Policy.checkClient(r); f != nil {
		w.WriteHeader(f.status)
		_ = out.Encode(f.response())
		return
	}
	requests, bulk, err := a.parse(w, r)
	if err != nil {
		w.WriteHeader(http.StatusBadRequest)
		_ = out.Encode(illegal("%v", err).response())
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), workTime)
	defer cancel()
	beans := a.collect(ctx, requests)
	if !bulk {
		_ = out.Encode(respond(ctx, &requests[0], beans))
		return
	}
	_, _ = io.WriteString(w, "[")
	for i := range requests {
		if i > 0 {
			_, _ = io.WriteString(w, ",")
		}
		if out.Encode(respond(ctx, &requests[i], beans)) != nil {
			return
		}
	}
	_, _ = io.WriteString(w, "]\n")
}

// collect returns the MBeans for all requests, so that their values are from the same moment.
func (a *Agent) collect(ctx context.Context, requests []request) *Beans {
	b := new(Beans)
	for i := range requests {
		if q := &requests[i]; q.refusal == nil && q.Type != "version" {
			b.wanted = append(b.wanted, q.name)
		}
	}
	once := func() (complete bool) {
		b.byName = make(map[string]*bean)
		a.Collect(ctx, b)
		return a.rates.addTo(b, a.Started)
	}
	if len(b.wanted) == 0 || once() || !slices.ContainsFunc(requests, func(q request) bool { return q.wantsRates() }) {
		return b
	}
	select {
	case <-time.After(firstSample):
		once()
	case <-ctx.Done():
	}
	return b
}

func respond(ctx context.Context, q *request, b *Beans) object {
	var value any
	f := q.refusal
	if f == nil {
		value, f = q.answer(ctx, b)
	}
	if ctx.Err() != nil { // the value may be incomplete
		f = &failure{"java.util.concurrent.TimeoutException", "the requests took too long; send fewer patterns at once", http.StatusServiceUnavailable}
	}
	response := object{"status": http.StatusOK, "timestamp": time.Now().Unix(), "value": value}
	if f != nil {
		response = f.response()
	}
	if q.option("includeRequest") != "false" {
		response["request"] = q
	}
	return response
}

func (f *failure) response() object {
	return object{"status": f.status, "error_type": f.class, "error": f.class + " : " + f.text}
}
