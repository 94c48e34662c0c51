package console

// This file decides whether a certificate is a login. A TLS client shows its certificate only if
// the server asks for it. Otherwise the handshake succeeds with any certificate, and the broker
// serves the anonymous user. No setting on this node proves that a broker asks: the listener may be
// another node's, and it may change. So each connection checks it in its own handshake.

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/security/tlsconf"
)

var errNotAsked = errors.New("the broker has not asked for the certificate, so it is no login there; " +
	"that needs ssl.client.auth=required on this listener of every broker")

// settingsFor returns the TLS settings of a client with these keys, or nil without TLS.
func (t *Target) settingsFor(keys *tlsconf.Settings) (*tlsconf.Settings, error) {
	if !config.UsesTLS(t.protocol) {
		return nil, nil
	}
	own, err := tlsconf.Load(t.security)
	if err != nil {
		return nil, fmt.Errorf("read the TLS settings of listener %s: %w", t.Listener, err)
	}
	return own.For(keys), nil
}

// dial connects to a broker. byCertificate means that the certificate is the user's only login.
func (t *Target) dial(ctx context.Context, addr string, secured *tlsconf.Settings, byCertificate bool) (net.Conn, error) {
	host, _, _ := net.SplitHostPort(addr)
	if direct, ok := t.direct[addr]; ok {
		addr = direct
	}
	if secured == nil {
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}
	conf, asked := secured.Client(host), false
	if show := conf.GetClientCertificate; show != nil {
		conf.GetClientCertificate = func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
			asked = true
			return show(request)
		}
	}
	conn, err := (&tls.Dialer{Config: conf}).DialContext(ctx, "tcp", addr)
	if err == nil && byCertificate && !asked {
		_ = conn.Close()                                                // nothing was sent
		return nil, &tls.CertificateVerificationError{Err: errNotAsked} // so that nobody retries
	}
	return conn, err
}

// The times are guesses.
const (
	probeTime  = time.Second
	probeEvery = 5 * time.Second
)

// probe finds out whether another node's listeners ask for certificates. That only chooses the
// listener and the login form; dial doesn't rely on it.
type probe struct {
	// answers holds one map, by address. It is empty while a request uses the map.
	answers chan map[string]probed
}

type probed struct {
	at          time.Time
	asks, known bool
}

func newProbe() *probe {
	p := &probe{make(chan map[string]probed, 1)}
	p.answers <- nil
	return p
}

func (p *probe) forget() {
	<-p.answers
	p.answers <- nil
}

// correct chooses again, by what a broker does. Where it doesn't answer, the guess stays.
func (p *probe) correct(ctx context.Context, chosen *Target) *Target {
	if chosen.guesses == nil {
		return chosen
	}
	old, answers := <-p.answers, map[string]probed{}
	defer func() { p.answers <- answers }()
	for _, t := range chosen.guesses {
		if !config.UsesTLS(t.protocol) {
			continue
		}
		addr := t.Seeds[0]
		a := old[addr]
		if time.Since(a.at) >= probeEvery {
			a.asks, a.known = t.asksForCertificate(context.WithoutCancel(ctx), addr)
			a.at = time.Now()
		}
		answers[addr] = a
		if a.known {
			// With SASL, a certificate may be optional. The handshake doesn't show that.
			t.certificate = a.asks && (t.certificate || !config.UsesSASL(t.protocol))
		}
	}
	return best(chosen.guesses)
}

func (t *Target) asksForCertificate(ctx context.Context, addr string) (asks, known bool) {
	ctx, cancel := context.WithTimeout(ctx, probeTime)
	defer cancel()
	secured, err := t.settingsFor(nil)
	if err != nil {
		return false, false
	}
	raw, err := t.dial(ctx, addr, nil, false)
	if err != nil {
		return false, false
	}
	defer raw.Close()
	host, _, _ := net.SplitHostPort(addr)
	conf := secured.Client(host)
	conf.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		asks = true
		_ = raw.Close() // an answer or an alert would count as a failed login
		return nil, net.ErrClosed
	}
	err = tls.Client(raw, conf).HandshakeContext(ctx)
	return asks, asks || err == nil
}
