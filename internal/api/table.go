package api

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// Listener is a kind of listener. Each kind serves its own set of APIs.
type Listener int

// The kinds of listener.
const (
	BrokerListener Listener = iota
	ControllerListener
)

func (l Listener) String() string {
	if l == ControllerListener {
		return "controller"
	}
	return "broker"
}

// serves reports whether Kafka serves an API on this kind of listener.
func (l Listener) serves(a *schema.API) bool {
	if l == ControllerListener {
		return a.Controller
	}
	return a.Broker
}

// Route assigns a handler to an API.
type Route struct {
	Key    int16
	Handle rpc.Handler
}

// NewTable returns the table for one kind of listener. Only APIs with a route are served and
// advertised, in the versions that Kafka 4.4 serves and that are implemented. unstable adds the
// latest unstable versions (unstable.api.versions.enable). NewTable panics if Kafka does not serve
// an API on this kind of listener, or if a key has two routes, because that is a programming error.
func NewTable(kind Listener, unstable bool, routes ...Route) *rpc.Table {
	t := new(rpc.Table)
	for _, r := range routes {
		a := schema.LookupAPI(r.Key)
		newest, listed := implemented[kmsg.Key(r.Key)]
		switch {
		case a == nil || !kind.serves(a):
			panic(fmt.Sprintf("API %d is not served by a %s's listener", r.Key, kind))
		case r.Handle == nil:
			panic(fmt.Sprintf("API %s has no handler", a.Name))
		case !listed:
			panic(fmt.Sprintf("API %s has no row in versions.go", a.Name))
		case t.APIs[r.Key] != nil:
			panic(fmt.Sprintf("API %s has two handlers", a.Name))
		}
		highest := a.Max
		if unstable {
			highest = a.MaxUnstable
		}
		oldest := a.Oldest()
		if kind == ControllerListener && kmsg.Key(r.Key) == kmsg.Fetch {
			oldest = a.Min // only the quorum fetches there
		}
		t.APIs[r.Key] = &rpc.API{
			Key: a.Key, Name: a.Name, Min: a.Min, Max: min(highest, newest), Advertised: a.Advertised, Flexible: a.Flexible,
			Oldest: oldest, Current: a.Min, Urgent: slices.Contains(urgent, kmsg.Key(r.Key)), Handle: r.Handle,
		}
	}
	return t
}

// ServeOldVersions adds the versions that Kafka 3.9 serves to clients, and Kafka 4 has dropped
// (KIP-896). A controller needs them too, because Kafka's brokers forward requests as they are.
func ServeOldVersions(t *rpc.Table) {
	for _, a := range t.APIs {
		if a != nil {
			a.Min, a.Advertised = a.Oldest, a.Oldest
		}
	}
}
