package standbyloop

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client/clientconf"
	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/partition/wire"
	"github.com/highwater/highwater/internal/standby/standbyagent"
	"github.com/highwater/highwater/internal/transport/peer"
)

// A connection answers in order, so signposts don't share one with requests that may take long.
const (
	forAgent = iota
	forSignposts
	purposes
)

// The values are guesses.
const (
	connectTimeout = 3 * time.Second
	fetchTimeout   = 30 * time.Second
	// reloadInterval is how often the client properties and their certificates are read.
	reloadInterval = 5 * time.Second
)

// links implements standbyagent.Network.
type links struct {
	o   *Options
	ctx context.Context
	// unreadable says why login has its previous certificates. Metrics read it, and must not wait.
	unreadable atomic.Pointer[error]

	mu      sync.Mutex
	loaded  time.Time
	file    []byte // that clients were made from
	clients []*peer.Client
	login   clientconf.Login // of clients
}

func (l *links) client(purpose int) (*peer.Client, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.loaded) > reloadInterval {
		if err := l.loadLocked(); err != nil {
			return nil, fmt.Errorf("highwater.standby.client.config of broker %d: %w", l.o.Agent.ID, err)
		}
		l.loaded = time.Now()
	}
	return l.clients[purpose], nil
}

func (l *links) loadLocked() error {
	c, err := readClientFile(l.o.FS, l.o.ClientConfig)
	if err != nil {
		return err
	}
	if l.clients != nil && bytes.Equal(c.text, l.file) {
		l.unreadable.Store(new(l.login.Reread()))
		return nil
	}
	c.LogTo(l.o.Log)
	login, err := c.Login()
	if err != nil {
		return err
	}
	l.close()
	l.file, l.clients, l.login = c.text, nil, login
	l.unreadable.Store(nil)
	security := peer.Security{Listener: l.o.ClientConfig, TLS: login.TLS, SASL: login.SASL}
	for range purposes {
		l.clients = append(l.clients, peer.New(peer.Config{
			ClientID: cmp.Or(c.Get("client.id"), "highwater-standby"), Security: security, Dial: l.o.Dial,
			ConnectTimeout: connectTimeout, MaxBackoff: watchPause, MaxQueued: maxSignposts,
		}, l.o.Log))
	}
	return nil
}

// storeError implements standbyagent.Options.StoreError.
func (l *links) storeError() error {
	if err := l.unreadable.Load(); err != nil {
		return *err
	}
	return nil
}

func (l *links) close() {
	for _, c := range l.clients {
		c.Close()
	}
	l.login.Close()
}

func (l *links) to(purpose int, address string) (*peer.Client, peer.Endpoint, error) {
	endpoint, err := peer.ParseEndpoint(address)
	if err != nil {
		return nil, endpoint, err
	}
	c, err := l.client(purpose)
	return c, endpoint, err
}

// await waits for a call, or for the end of the Loop.
func (l *links) await(start func(done func(kmsg.Response, error))) (kmsg.Response, error) {
	var resp kmsg.Response
	result := make(chan error, 1)
	start(func(m kmsg.Response, err error) { resp = m; result <- err })
	select {
	case err := <-result:
		return resp, err
	case <-l.ctx.Done():
		return nil, peer.ErrClosed
	}
}

func (l *links) send(purpose int, address string, req kmsg.Request, timeout time.Duration) (kmsg.Response, error) {
	c, to, err := l.to(purpose, address)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", describe.ErrDenied, err)
	}
	resp, err := l.await(func(done func(kmsg.Response, error)) { c.Send(to, req, timeout, done) })
	if errors.Is(err, peer.ErrRejected) {
		err = fmt.Errorf("%w: %w", describe.ErrDenied, err)
	}
	return resp, err
}

func (l *links) Peer(address string, req kmsg.Request, timeout time.Duration) (kmsg.Response, error) {
	return l.send(forAgent, address, req, timeout)
}

func (l *links) Broker(id kafka.BrokerID, req kmsg.Request, timeout time.Duration) (kmsg.Response, error) {
	to, ok := l.o.Endpoint(id)
	if !ok {
		return nil, kerr.BrokerNotAvailable
	}
	return l.await(func(done func(kmsg.Response, error)) { l.o.Brokers().Send(to, req, timeout, done) })
}

func (l *links) Controller(req kmsg.Request, timeout time.Duration) (kmsg.Response, error) {
	return l.await(func(done func(kmsg.Response, error)) { l.o.Controller(req, time.Now().Add(timeout), done) })
}

func (*links) Each(n int, f func(int)) {
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() { f(i) })
	}
	all.Wait()
}

// fetcher is the connection of one Copier.
type fetcher struct {
	links   *links
	address string
	conn    *peer.Conn
	forget  func() bool // that the end of the Loop closes conn
	resp    wire.FetchResponse
}

func (f *fetcher) fetch(address string, req *wire.FetchRequest) (_ *wire.FetchResponse, err error) {
	const key, version = int16(kmsg.Fetch), standbyagent.FetchVersion
	if f.conn == nil || f.address != address {
		f.close()
		c, to, err := f.links.to(forAgent, address)
		if err != nil {
			return nil, err
		}
		if f.conn, err = c.Connect(f.links.ctx, to); err != nil {
			return nil, err
		}
		f.address, f.forget = address, context.AfterFunc(f.links.ctx, f.conn.Close)
	}
	var body []byte
	if err = f.conn.Send(key, version, fetchTimeout, func(b []byte) []byte { return req.AppendTo(b, version) }); err == nil {
		body, err = f.conn.Receive(key, version, fetchTimeout)
	}
	if err == nil && !f.resp.Decode(body, version, nil) {
		err = errors.New("the response to Fetch is malformed")
	}
	if err != nil {
		f.close()
	}
	return &f.resp, err
}

func (f *fetcher) close() {
	if f.conn != nil {
		f.forget()
		f.conn.Close()
		f.conn, f.resp = nil, wire.FetchResponse{}
	}
}
