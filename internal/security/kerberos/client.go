package kerberos

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/jcmturner/gokrb5/v8/asn1tools"
	"github.com/jcmturner/gokrb5/v8/gssapi"
	"github.com/jcmturner/gokrb5/v8/iana/chksumtype"
	"github.com/jcmturner/gokrb5/v8/iana/keyusage"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"
	"github.com/twmb/franz-go/pkg/sasl"
)

// mechanism logs in to brokers.
type mechanism struct {
	login   Login
	service string

	mu sync.Mutex
	// tickets contains the last ticket that each host has accepted. Guarded by mu.
	tickets map[string]*ticket
}

// Client returns the mechanism that logs in to brokers whose principals begin with service.
func (l Login) Client(service string) (sasl.Mechanism, error) {
	_, err := l.config()
	_, realm := types.ParseSPNString(l.Principal)
	if err == nil && l.Keytab != "" {
		_, err = l.keys(realm)
	}
	if err != nil {
		return nil, err
	}
	return &mechanism{login: l, service: service, tickets: map[string]*ticket{}}, nil
}

func (*mechanism) Name() string { return "GSSAPI" }

// Authenticate returns the first message of a login (RFC 4121, section 4.1).
func (m *mechanism) Authenticate(ctx context.Context, address string) (sasl.Session, []byte, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		host = address
	}
	t, err := m.ticket(ctx, host)
	if err != nil {
		return nil, nil, err
	}
	proof, err := types.NewAuthenticator(t.realm, t.client)
	if err != nil {
		return nil, nil, err
	}
	const noBindings = 16 // the length of the field, which is all zeros
	proof.Cksum = types.Checksum{CksumType: chksumtype.GSSAPI, Checksum: []byte{0: noBindings, 20: gssapi.ContextFlagInteg | gssapi.ContextFlagConf, 23: 0}}
	req, err := messages.NewAPReq(t.Ticket, t.key, proof)
	if err != nil {
		return nil, nil, err
	}
	message, err := req.Marshal()
	t.unconfirmed.Store(true)
	return &session{m, host, t}, asn1tools.AddASNAppTag(append([]byte(requestToken), message...), 0), err
}

// ticket returns a ticket for a host. While the KDC is down, it uses the old one until it expires.
func (m *mechanism) ticket(ctx context.Context, host string) (*ticket, error) {
	old, now := m.cached(host), time.Now()
	if old == nil || !now.Before(old.expires) {
		return m.await(ctx, host)
	}
	if now.Before(old.renew) && !old.unconfirmed.Load() {
		return old, nil
	}
	ctx, cancel := context.WithTimeout(ctx, kdcPatience)
	defer cancel()
	if t, err := m.await(ctx, host); err == nil {
		return t, nil
	}
	return old, nil
}

// kdcPatience keeps a silent KDC from using up the time for connecting, if there is an old ticket.
// The value is a guess.
const kdcPatience = time.Second

func (m *mechanism) cached(host string) *ticket {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.tickets[host]
}

// await gets a new ticket. gokrb5 has no contexts, so the request to a silent KDC continues in the
// background until its own timeout.
func (m *mechanism) await(ctx context.Context, host string) (*ticket, error) {
	var t *ticket
	done := make(chan error, 1)
	go func() {
		var err error
		t, err = m.login.fetch(ctx, m.service, host)
		done <- err
	}()
	select {
	case err := <-done:
		return t, err
	case <-ctx.Done():
		return nil, fmt.Errorf("wait for the KDC: %w", ctx.Err())
	}
}

// session is a login whose ticket has been sent.
type session struct {
	m    *mechanism
	host string
	t    *ticket
}

// Challenge answers the service's offer of security layers.
func (s *session) Challenge(offer []byte) (done bool, reply []byte, err error) {
	var token gssapi.WrapToken
	if token.Unmarshal(offer, true) != nil {
		return false, nil, errMalformed
	}
	if ok, _ := token.Verify(s.t.key, keyusage.GSSAPI_ACCEPTOR_SEAL); !ok {
		return false, nil, errors.New("the broker's message has a wrong signature")
	}
	s.m.keep(s.host, s.t)
	answer, err := gssapi.NewInitiatorWrapToken([]byte{noSecurityLayer, 0, 0, 0}, s.t.key)
	if err != nil {
		return false, nil, err
	}
	reply, err = answer.Marshal()
	return true, reply, err
}

// keep records that a host has accepted a ticket.
func (m *mechanism) keep(host string, t *ticket) {
	m.mu.Lock()
	defer m.mu.Unlock()
	t.unconfirmed.Store(false)
	m.tickets[host] = t
}
