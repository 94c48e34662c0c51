package peer

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/security/tlsconf"
)

// Security describes how connections are protected. The zero value means PLAINTEXT. As in Kafka, it
// comes from this node's configuration, regardless of the protocol that the other node advertises.
type Security struct {
	Listener string                   // the name of the other nodes' listener, for messages
	TLS      func() *tlsconf.Settings // returns the newest certificates; nil means no TLS
	SASL     sasl.Mechanism           // nil means no login
}

// handshake wraps a new connection in TLS.
func (l *link) handshake(ctx context.Context, raw net.Conn) (net.Conn, error) {
	c := tls.Client(raw, l.c.cfg.Security.TLS().Client(l.to.Host))
	if err := c.Handshake(); err != nil {
		return nil, l.securityError(ctx, "TLS handshake", err)
	}
	return c, nil
}

// logIn authenticates a connection that has no requests in flight.
func (c *connection) logIn(ctx context.Context) error {
	begin := time.Now()
	lifetime, err := c.authenticate(ctx, c.l.c.cfg.Security.SASL)
	if err != nil {
		return c.l.securityError(ctx, "SASL login", err)
	}
	c.renew = time.Time{}
	if lifetime > 0 {
		c.renew = begin.Add(lifetime / 100 * 85) // as in Kafka
	}
	return nil
}

// expiring reports whether the connection's SASL session is about to end.
func (c *connection) expiring() bool { return !c.renew.IsZero() && time.Now().After(c.renew) }

// authenticate runs the SASL exchange. It returns the lifetime of the session, or 0 if it has no
// limit.
func (c *connection) authenticate(ctx context.Context, m sasl.Mechanism) (time.Duration, error) {
	resp, err := c.exchange(&kmsg.SASLHandshakeRequest{Mechanism: m.Name()})
	if err != nil {
		return 0, err
	}
	if h := resp.(*kmsg.SASLHandshakeResponse); h.ErrorCode != 0 {
		return 0, fmt.Errorf("the listener offers %v, not %s: %w", h.SupportedMechanisms, m.Name(), kerr.ForCode(h.ErrorCode))
	}
	session, message, err := m.Authenticate(ctx, c.l.to.String())
	var lifetime time.Duration
	// GSSAPI still has a message to send when it is done.
	for done := false; err == nil && (!done || len(message) > 0); {
		if resp, err = c.exchange(&kmsg.SASLAuthenticateRequest{SASLAuthBytes: message}); err != nil {
			return 0, err
		}
		a := resp.(*kmsg.SASLAuthenticateResponse)
		if a.ErrorCode != 0 {
			return 0, kerr.SASLAuthenticationFailed.With("%s", *cmp.Or(a.ErrorMessage, new("Authentication failed")))
		}
		lifetime, message = duration.Millis(a.SessionLifetimeMillis), nil
		if !done {
			done, message, err = session.Challenge(a.SASLAuthBytes)
		}
	}
	return lifetime, err
}

// securityError returns the error for a failed handshake or login. Unless the connection merely
// broke, it also warns, at most once a minute. The error doesn't wrap err, because a connection
// refused by an identity provider must not look as if the other node had exited.
func (l *link) securityError(ctx context.Context, step string, err error) error {
	broke := ctx.Err() != nil || errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, net.ErrClosed)
	if minute := time.Now().Unix() / 60; !broke && l.c.warned.Swap(minute) != minute {
		l.c.log.Warn("could not authenticate with another node; compare the listener's ssl.* and sasl.* settings on both nodes",
			"listener", l.c.cfg.Security.Listener, "node", l.to.String(), "step", step, "error", err)
	}
	if !broke && !errors.Is(err, os.ErrDeadlineExceeded) {
		return rejection(step + ": " + err.Error())
	}
	return fmt.Errorf("%s: %v", step, err)
}

// ErrRejected matches the error of a handshake or login with a node that did answer.
var ErrRejected = errors.New("could not authenticate")

type rejection string

func (r rejection) Error() string { return string(r) }
func (rejection) Unwrap() error   { return ErrRejected }
