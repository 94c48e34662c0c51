package meter

import (
	"iter"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/insight/activity"
)

// These limits leave room above the API keys, versions and error codes of Kafka 4.4.
const (
	keys     = 128
	versions = 32
	codes    = 192
)

// As in Kafka, a Fetch also counts as one of these two APIs.
const (
	FetchConsumer = keys + iota
	FetchFollower
)

// Requests holds the counters of all APIs. A nil *Requests counts nothing.
type Requests struct {
	apis [FetchFollower + 1]atomic.Pointer[API]

	// Old counts the requests in versions that Kafka 4 has dropped, and Refused those in a version
	// that isn't served. OldLogins counts the logins that Kafka 4 would refuse.
	Old, Refused Usages
	OldLogins    atomic.Int64
}

// API holds the counters of one API.
type API struct {
	Name     string
	Versions [versions]atomic.Int64 // answered requests
	// Queue is the time for which a request waited for its turn, and Remote that for which it
	// waited after its handler had returned. Local is the rest of Total.
	Total, Queue, Local, Remote Histogram
	// Send is the part of Local that was spent writing to the socket.
	Send Histogram
	// Throttle is the pause that a quota demanded after the request. It is not part of Total.
	Throttle Histogram
	// Verification is the time for which a Produce waited for its transaction's coordinator.
	Verification Histogram
	Sizes        Sizes
	// Waiting is the number of requests that wait now, and Expired the number of those that have
	// waited until their deadline. Both leave out the controller's listeners.
	Waiting, Expired atomic.Int64

	errors [codes]atomic.Int64 // by code + 1, because the lowest code is -1
}

// API returns the counters for an API key, or nil if r is nil.
func (r *Requests) API(key int16, name string) *API {
	if r == nil {
		return nil
	}
	if r.apis[key].Load() == nil {
		r.apis[key].CompareAndSwap(nil, &API{Name: name})
	}
	return r.apis[key].Load()
}

// Find returns the counters for an API key, or nil before its first request.
func (r *Requests) Find(key int16) *API { return r.apis[key].Load() }

// Used returns the APIs that have received a request.
func (r *Requests) Used() (used []*API) {
	for i := range r.apis {
		if a := r.apis[i].Load(); a != nil {
			used = append(used, a)
		}
	}
	return used
}

// Answered counts n requests that took the same time.
func (a *API) Answered(version int16, n int64, queue, handled, remote, send, throttle time.Duration) {
	if version >= 0 && version < versions { // ApiVersions answers any version
		a.Versions[version].Add(n)
	}
	a.Total.Add(queue+handled, n)
	a.Queue.Add(queue, n)
	a.Local.Add(handled-remote, n)
	a.Remote.Add(remote, n)
	a.Send.Add(send, n)
	a.Throttle.Add(throttle, n)
}

// Errors returns how often each error code has occurred, including 0.
func (a *API) Errors() iter.Seq2[int16, int64] {
	return func(yield func(int16, int64) bool) {
		for i := range a.errors {
			if n := a.errors[i].Load(); n > 0 && !yield(int16(i-1), n) {
				return
			}
		}
	}
}

// Codes counts the error codes of one response. It needs one atomic addition for a run of equal
// codes. Call Flush at the end.
type Codes struct {
	API   *API            // may be nil
	Notes *activity.Notes // may be nil
	code  int16
	n     int64
}

// Add counts one code.
func (c *Codes) Add(code int16) {
	if code != c.code {
		c.Flush()
		c.code = code
	}
	c.n++
}

// Flush adds the current run to the API's counters.
func (c *Codes) Flush() {
	c.Notes.SetError(c.code)
	if i := int(c.code) + 1; c.API != nil && c.n > 0 && i >= 0 && i < codes {
		c.API.errors[i].Add(c.n)
	}
	c.n = 0
}
