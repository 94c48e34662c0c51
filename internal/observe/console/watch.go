package console

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/metadata/pair"
)

const (
	// streamTime is how long a stream lasts. The page then opens another one, and its user logs in
	// to the brokers again. So a changed password ends a session.
	streamTime = 5 * time.Minute
	writeTime  = 30 * time.Second
	quietTime  = 20 * time.Second // proxies close a stream that is silent for longer
	labPause   = 200 * time.Millisecond
)

// view reads a page's data, and says how long to pause before the next reading.
type view func(*connection) (data any, pause time.Duration, err error)

// views creates the view of one stream from its parameters.
var views = map[string]func(url.Values) (view, error){
	"history": historyView, "changes": changesView,
	"cluster": clusterView, "messages": messagesView, "groups": groupsView, "deleted": deletedView,
	"transactions": transactionsView, "mirrors": mirrorsView, "security": securityView,
	"promotion": promotionView, "clients": clientsView, "lagging": laggingView, "majority": majorityView,
}

// viewsWithLogin show records, or write them. Other views may read some too, and leave them out for
// a limited visitor.
var viewsWithLogin = []string{"messages", "search", "lab"}

// answerTimes has the views for which brokers may wait: for remote storage, for the other cluster
// of a pair, or for each other.
var answerTimes = map[string]time.Duration{"search": time.Minute, "promotion": time.Minute, "groups": 10 * time.Second, "lagging": 10 * time.Second}

// pauseFor returns the pause for a view of so many things, which keeps its cost nearly constant.
func pauseFor(things int) time.Duration {
	return 2*time.Second + duration.Of(things, 2*time.Millisecond)
}

// event is one reading of a view. After an error, the page keeps its last data.
type event struct {
	Data  any       `json:"data,omitempty"`
	Error string    `json:"error,omitempty"`
	Role  pair.Role `json:"role,omitempty"`
	// Refusal lets a dialog say at once that the cluster takes no changes.
	Refusal string `json:"refusal,omitempty"`
}

// watch repeats a view as server-sent events. It leaves out those that have not changed.
func (c *Console) watch(w http.ResponseWriter, r *http.Request, v *visitor, name string, query url.Values) error {
	if v.limited != "" && slices.Contains(viewsWithLogin, name) {
		return v.needToken()
	}
	if !c.streams.enter(v.name, v.target.needsLogin()) {
		return refuse(http.StatusTooManyRequests, "too many pages of this node's console are open; close one, or use another node")
	}
	defer c.streams.leave(v.name)
	ctx, cancel := context.WithTimeout(r.Context(), streamTime)
	defer cancel()
	read, err := c.open(ctx, name, query)
	if err != nil {
		return err
	}
	k, err := v.connectWithin(ctx, cmp.Or(answerTimes[name], quickAnswer))
	if err != nil {
		return err
	}
	defer k.Close()
	control := http.NewResponseController(w)
	_ = control.SetReadDeadline(time.Time{}) // its end would cancel the request
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // for nginx
	var last [sha256.Size]byte
	for due := time.Now(); ; {
		message := []byte(":\n\n") // a comment
		if !time.Now().Before(due) {
			if t, err := c.opts.Target(); err == nil {
				k.target = t
			}
			data, pause, err := read(k)
			e := event{Data: data}
			c.endIfRejected(r, err)
			if ctx.Err() != nil {
				return nil
			} else if err != nil {
				e, pause = event{Error: err.Error()}, pauseFor(0)
			}
			e.Role, e.Refusal = k.target.role, refusalOf(k.target.role)
			body, _ := json.Marshal(e) // the views have only plain values
			if sum := sha256.Sum256(body); sum != last {
				last, message = sum, fmt.Appendf(nil, "data: %s\n\n", body)
			}
			due = time.Now().Add(pause)
		}
		_ = control.SetWriteDeadline(time.Now().Add(quietTime + writeTime))
		if _, err := w.Write(message); err != nil || control.Flush() != nil {
			return nil
		}
		select {
		case <-time.After(min(time.Until(due), quietTime)):
		case <-ctx.Done():
			return nil
		case <-v.ended:
			return nil
		}
	}
}

func (c *Console) open(ctx context.Context, name string, query url.Values) (view, error) {
	if name == "lab" && c.opts.Lab != nil {
		describe := c.opts.Lab.Watch(ctx)
		return func(*connection) (any, time.Duration, error) { return describe(), labPause, nil }, nil
	}
	if name == "search" {
		return searchView(query, &c.searches)
	}
	if views[name] == nil {
		return nil, refuse(http.StatusNotFound, "unknown view")
	}
	return views[name](query)
}
