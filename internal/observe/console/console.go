package console

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"golang.org/x/time/rate"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/observe"
)

// The limits are guesses. They bound the memory and the connections that the console can use.
const (
	maxStreams = 32
	maxCalls   = 8 // questions and changes in progress
	maxBody    = 1 << 20
	callTime   = 25 * time.Second
)

const (
	filesPath = "/console/"
	apiPath   = filesPath + "api/"
	// sessionHeader carries the session's token. A page of another site can't send such a header.
	sessionHeader = "Highwater-Console"
)

// pages lists the first segments of the pages' addresses.
var pages = []string{"", "changes", "brokers", "quorum", "topics", "partitions", "groups", "clients", "transactions", "reassignments", "mirrors", "standby", "security", "lab"}

// Options configures a Console. Its functions are called concurrently.
type Options struct {
	Name    string // of the node that serves the console, for the page's header
	Cluster string // its name or id
	Write   bool   // whether users may change the cluster
	Token   Token
	Hosts   []string // highwater.console.hosts
	// Target returns how to reach the brokers, or why that isn't possible.
	Target func() (*Target, error)
	Lab    Lab // nil outside of highwater dev
	Log    *slog.Logger
}

// Lab is a cluster whose nodes the user may make fail.
type Lab interface {
	// Watch keeps the lab running until ctx ends, and returns a function that describes it.
	Watch(ctx context.Context) (describe func() any)
	// Do carries out an action. node is 0 for those that concern the whole lab.
	Do(ctx context.Context, action string, node int) error
}

// Console answers the requests of the web console.
type Console struct {
	opts     Options
	sessions sessions
	streams  shares        // by user
	logins   shares        // those in progress, by address
	pace     *rate.Limiter // of logins
	searches searchPace
	whole    *wholeReadings
	probe    *probe
	calls    chan struct{} // one element for each in progress
}

// New returns a console. It starts nothing.
func New(o Options) *Console {
	return &Console{
		opts: o, streams: shares{limit: maxStreams}, logins: shares{limit: maxLogins}, pace: newLoginPace(),
		whole: newWholeReadings(), probe: newProbe(), calls: make(chan struct{}, maxCalls),
	}
}

// Owns reports whether a path belongs to the console.
func (c *Console) Owns(path string) bool {
	first, _, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	return strings.HasPrefix(path, filesPath) || (slices.Contains(pages, first) && (first != "" || path == "/"))
}

// refusal is an error with its HTTP status.
type refusal struct {
	status int
	text   string
}

func (r *refusal) Error() string { return r.text }

func refuse(status int, format string, args ...any) error {
	return &refusal{status, fmt.Sprintf(format, args...)}
}

// Serve answers a request, unless the request needs the HTTP listener's password and admitted is
// false. A Kafka login takes the place of that password.
func (c *Console) Serve(w http.ResponseWriter, r *http.Request, admitted bool) (answered bool) {
	t, noTarget := c.opts.Target()
	if noTarget == nil {
		t = c.probe.correct(r.Context(), t)
	}
	if !admitted && (noTarget != nil || !t.needsLogin()) {
		return false
	}
	h := w.Header()
	h.Set("Content-Security-Policy", "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "+
		"base-uri 'self'; form-action 'none'; frame-ancestors 'none'")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	call, isAPI := strings.CutPrefix(r.URL.Path, apiPath)
	err := c.checkHost(r, t)
	switch {
	case err != nil:
	case !isAPI:
		err = serveFile(w, r)
	case len(r.Header.Values(sessionHeader)) == 0 || !slices.Contains([]string{"", "same-origin"}, r.Header.Get("Sec-Fetch-Site")):
		err = refuse(http.StatusForbidden, "only the console's own pages may use this path")
	case noTarget != nil:
		err = refuse(http.StatusServiceUnavailable, "%v", noTarget)
	default:
		err = c.route(w, r, call, t)
	}
	if err != nil {
		http.Error(w, err.Error(), statusOf(err))
	}
	return true
}

func statusOf(err error) int {
	if r, ok := errors.AsType[*refusal](err); ok {
		return r.status
	} else if client.Denied(err) {
		return http.StatusForbidden
	}
	return http.StatusUnprocessableEntity // proxies would replace the text of a 502 or a 504
}

// checkHost refuses a name that another site may have pointed at this machine.
func (c *Console) checkHost(r *http.Request, t *Target) error {
	names := c.opts.Hosts
	if t != nil {
		names = slices.Concat(names, t.names)
	}
	if host, known := observe.KnownHost(r, names); !known {
		return refuse(http.StatusForbidden, "the console doesn't know the host name %.100q. If it is the name of your proxy or of this node, "+
			"add it to highwater.console.hosts", host)
	}
	return nil
}

func (c *Console) route(w http.ResponseWriter, r *http.Request, call string, t *Target) error {
	name, isWatch := strings.CutPrefix(call, "watch/")
	method := http.MethodPost
	if isWatch || call == "session" {
		method = http.MethodGet
	}
	if r.Method != method {
		w.Header().Set("Allow", method)
		return refuse(http.StatusMethodNotAllowed, "use %s", method)
	}
	v, err := c.visitor(r, t)
	switch {
	case call == "session":
		return reply(w, c.describeSession(v, t))
	case call == "login":
		return answer(w, r, maxLoginBytes, func(ctx context.Context, body []byte) (any, error) { return c.login(ctx, r, t, body) })
	case call == "logout":
		c.sessions.remove(r.Header.Get(sessionHeader))
		return reply(w, struct{}{})
	case err != nil:
		return err
	case isWatch:
		query, err := url.ParseQuery(r.URL.RawQuery)
		if err != nil {
			return refuse(http.StatusBadRequest, "%v", err)
		}
		return c.watch(w, r, v, name, query)
	case call == "ask" || call == "do":
		err := answer(w, r, maxBody, func(ctx context.Context, body []byte) (any, error) { return c.act(ctx, v, body, call == "do") })
		c.endIfRejected(r, err)
		return err
	}
	return refuse(http.StatusNotFound, "unknown path")
}

// answer answers a request that has a body.
func answer(w http.ResponseWriter, r *http.Request, limit int64, work func(context.Context, []byte) (any, error)) error {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, limit))
	if err != nil {
		return refuse(http.StatusBadRequest, "read the request, which may have %d KB at most: %v", limit>>10, err)
	}
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{}) // its end would cancel the request
	ctx, cancel := context.WithTimeout(r.Context(), callTime)
	defer cancel()
	result, err := work(ctx, body)
	if err != nil {
		return err
	}
	return reply(w, result)
}

func reply(w http.ResponseWriter, v any) error {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(v) // only fails if the client is gone
	return nil
}

func decode(body []byte, v any) error {
	if err := json.Unmarshal(body, v); err != nil {
		return refuse(http.StatusBadRequest, "the request is not valid: %v", err)
	}
	return nil
}
