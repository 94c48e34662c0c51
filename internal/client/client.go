package client

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/client/clientconf"
	"github.com/highwater/highwater/internal/kafka"
)

// newConfig validates props, in which the last entry wins if a key appears more than once.
// The error is a *JavaError.
func newConfig(kind clientconf.Kind, props []Property) (*clientconf.Config, error) {
	values := make(map[string]string, len(props))
	for _, p := range props {
		values[p.Key] = p.Value
	}
	conf, err := clientconf.New(kind, values)
	return conf, ConfigException(err)
}

// sharedOptions returns the franz-go options that all clients share.
func sharedOptions(hook *connectionHook) []kgo.Opt {
	return []kgo.Opt{kgo.SoftwareNameAndVersion("highwater", kafka.Release), kgo.WithHooks(hook)}
}

// PlainOptions returns the options for a franz-go client that the caller creates itself. The client
// names itself like those of this package, and writes the same warnings to log.
func PlainOptions(conf *clientconf.Config, log io.Writer) []kgo.Opt {
	return sharedOptions(newHook(conf, NewLog(log)))
}

func newHook(conf *clientconf.Config, log *Log) *connectionHook {
	kind := map[clientconf.Kind]string{clientconf.Producer: "Producer", clientconf.Consumer: "Consumer", clientconf.Admin: "AdminClient"}[conf.Kind()]
	return &connectionHook{log: log, client: kind + " clientId=" + conf.ClientID()}
}

// connectionHook logs a warning for brokers that can't be reached, and records whether any
// connection ever succeeded.
type connectionHook struct {
	log    *Log
	client string

	mu        sync.Mutex
	connected bool                 // guarded by mu
	refused   error                // guarded by mu; why the broker rejects this client
	refusedBy string               // guarded by mu; that broker's address
	refusedAt time.Time            // guarded by mu
	warned    map[string]time.Time // guarded by mu; time of the last warning by address, to limit warnings to one per second
	// lost, if set, is called in its own goroutine with the id of an unreachable broker, at most
	// once per second.
	lost func(id int32)
}

// OnBrokerConnect implements kgo.HookBrokerConnect.
func (h *connectionHook) OnBrokerConnect(meta kgo.BrokerMetadata, _ time.Duration, _ net.Conn, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	addr := net.JoinHostPort(meta.Host, strconv.Itoa(int(meta.Port)))
	if err == nil {
		h.connected = true
		if addr == h.refusedBy {
			h.refused = nil
		}
		return
	}
	if errors.Is(err, context.Canceled) || errors.Is(err, kgo.ErrClientClosed) {
		return
	}
	if final := FinalError(err); final != nil {
		h.refused, h.refusedBy, h.refusedAt = final, addr, time.Now()
		return
	}
	if h.warned == nil {
		h.warned = make(map[string]time.Time)
	}
	if now := time.Now(); now.Sub(h.warned[addr]) > time.Second {
		h.warned[addr] = now
		id := int64(meta.NodeID)
		if id < 0 {
			id = -1
		} else if h.lost != nil {
			go h.lost(meta.NodeID) // returns within a second
		}
		h.log.Line("WARN", "org.apache.kafka.clients.NetworkClient", fmt.Sprintf("[%s] Connection to node %d (/%s) could not be established. Node may not be available.", h.client, id, addr))
	}
}

func (h *connectionHook) refusal() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.refused
}

// loginPause is how long a producer fails its records after a refusal, before it logs in again. It
// is the default of reconnect.backoff.max.ms.
const loginPause = time.Second

// recentRefusal is like refusal, but returns nil once it is time for another login.
func (h *connectionHook) recentRefusal() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if time.Since(h.refusedAt) >= loginPause {
		return nil
	}
	return h.refused
}

func (h *connectionHook) everConnected() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.connected
}

// RandomUUID returns a new id.
func RandomUUID() kafka.UUID {
	for {
		var b [16]byte
		_, _ = rand.Read(b[:]) // never fails
		if u, ok := kafka.RandomUUID(b); ok {
			return u
		}
	}
}
