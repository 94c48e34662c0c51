package sasl

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/schema"
)

// Session is the authentication state of one connection. For each frame, the server calls Token if
// Bare is true. Otherwise it asks Admits, and passes the request to Handle if it isn't admitted.
type Session struct {
	offered []Mechanism
	state   state

	mechanism *Mechanism // chosen by the first handshake
	exchange  Exchange   // nil if the client has tried to change the mechanism
	identity  *Identity  // nil before the first successful login
	ends      time.Time  // when the login expires; zero if it doesn't
	renewed   time.Time  // when the last reauthentication began
	skipped   bool       // the client sent no handshake
}

type state int

const (
	wantVersions  state = iota // ApiVersions or SaslHandshake
	wantHandshake              // only SaslHandshake
	wantRequest                // SaslAuthenticate
	wantToken                  // a token without a header, after SaslHandshake version 0
	loggedIn
	failed
)

// renewalGap is the minimum time between two reauthentications, as in Kafka.
const renewalGap = time.Second

// Reply is the result of a request that a Session has handled.
type Reply struct {
	Response kmsg.Response // may be nil if Err is set
	// Err is the reason to close the connection after the response.
	Err error
	// Rejected is set if Err is a failed login. The server then delays the response, which slows
	// down the guessing of passwords.
	Rejected bool
}

// NewSession returns the state of a new connection.
func NewSession(offered []Mechanism) *Session { return &Session{offered: offered} }

// Identity returns the client's identity, or nil before its first login.
func (s *Session) Identity() *Identity { return s.identity }

// LoggedIn reports whether the last exchange has succeeded, even if that login has expired since.
func (s *Session) LoggedIn() bool { return s.state == loggedIn }

// Permanent reports whether the client has a login that never expires. From then on, the session
// admits every request.
func (s *Session) Permanent() bool { return s.state == loggedIn && s.ends.IsZero() }

// ExpectsRawToken reports whether the next frame is a token without a request header.
func (s *Session) ExpectsRawToken() bool { return s.state == wantToken }

// gssToken is the first byte of GSSAPI's first token (RFC 2743, section 3.1). No request has it.
const gssToken = 0x60

// SkipHandshake begins the exchange if a connection's first frame is already a token, and reports
// whether it has.
func (s *Session) SkipHandshake(frame []byte) bool {
	if s.state != wantVersions || len(frame) == 0 || frame[0] != gssToken {
		return false
	}
	i := slices.IndexFunc(s.offered, func(m Mechanism) bool { return m.WithoutHandshake })
	if i < 0 {
		return false
	}
	s.mechanism, s.exchange, s.state, s.skipped = &s.offered[i], s.offered[i].Begin(), wantToken, true
	return true
}

// Admits reports whether a request may go to the handler of its API.
func (s *Session) Admits(now time.Time, key int16) bool {
	switch {
	case s.state == wantVersions:
		return kmsg.Key(key) == kmsg.ApiVersions
	case s.state != loggedIn:
		return false
	case s.ends.IsZero():
		return true
	}
	return now.Before(s.ends) && !s.renews(now, key)
}

// renews reports whether a request of a client that is logged in begins a reauthentication.
func (s *Session) renews(now time.Time, key int16) bool {
	return kmsg.Key(key) == kmsg.SASLHandshake && now.Sub(s.renewed) >= renewalGap
}

// VersionsSent records a successful ApiVersions request. Only one is allowed before the login.
func (s *Session) VersionsSent() {
	if s.state == wantVersions {
		s.state = wantHandshake
	}
}

// Handle handles a request that was not admitted.
func (s *Session) Handle(now time.Time, key, version int16, body []byte) Reply {
	r := s.handle(now, key, version, body)
	if r.Err != nil {
		s.state = failed
	}
	return r
}

func (s *Session) handle(now time.Time, key, version int16, body []byte) Reply {
	req := kmsg.RequestForKey(key)
	switch {
	case req == nil || s.state == failed:
		return Reply{Err: fmt.Errorf("unexpected request with API key %d", key)}
	case s.state == loggedIn && !s.renews(now, key):
		return Reply{Err: fmt.Errorf("the SASL session of %s has expired; the client must reauthenticate in time", s.identity.Principal)}
	case s.state == wantRequest && s.exchange == nil:
		return Reply{Err: s.errMechanism(), Rejected: true}
	case s.state != wantRequest && kmsg.Key(key) != kmsg.SASLHandshake:
		return Reply{Err: fmt.Errorf("%s request before the SASL handshake; set security.protocol to SASL_PLAINTEXT or SASL_SSL in the client", kmsg.NameForKey(key))}
	}
	req.SetVersion(version)
	if s.state == wantRequest && kmsg.Key(key) != kmsg.SASLAuthenticate {
		// The body isn't decoded, because the client is still unknown.
		return Reply{Response: schema.WithErrorCode(req.ResponseKind(), kerr.IllegalSASLState.Code), Rejected: true,
			Err: fmt.Errorf("%s request during the SASL exchange", kmsg.NameForKey(key))}
	}
	if err := schema.ReadRequest(req, body); err != nil {
		return Reply{Err: err}
	}
	if h, ok := req.(*kmsg.SASLHandshakeRequest); ok {
		return s.handshake(now, h)
	}
	return s.authenticate(now, req.(*kmsg.SASLAuthenticateRequest))
}

func (s *Session) errMechanism() error {
	return fmt.Errorf("reauthentication must use the mechanism of the first login, %s", s.mechanism.Name)
}

func (s *Session) handshake(now time.Time, req *kmsg.SASLHandshakeRequest) Reply {
	resp := req.ResponseKind().(*kmsg.SASLHandshakeResponse)
	for _, m := range s.offered {
		resp.SupportedMechanisms = append(resp.SupportedMechanisms, m.Name)
	}
	i := slices.Index(resp.SupportedMechanisms, req.Mechanism)
	if i < 0 {
		resp.ErrorCode = kerr.UnsupportedSASLMechanism.Code
		return Reply{Response: resp, Rejected: true, Err: fmt.Errorf("mechanism %.40q is not in sasl.enabled.mechanisms; set the client's sasl.mechanism to one of %s",
			req.Mechanism, strings.Join(resp.SupportedMechanisms, ", "))}
	}
	if s.state == loggedIn {
		s.renewed = now
	} else {
		s.mechanism = &s.offered[i]
	}
	if s.mechanism.Name == req.Mechanism {
		s.exchange = s.mechanism.Begin()
	}
	s.state = wantRequest
	if req.Version == 0 {
		s.state = wantToken
	}
	return Reply{Response: resp}
}

func (s *Session) authenticate(now time.Time, req *kmsg.SASLAuthenticateRequest) Reply {
	resp := req.ResponseKind().(*kmsg.SASLAuthenticateResponse)
	var err error
	if resp.SASLAuthBytes, err = s.Token(now, req.SASLAuthBytes); err != nil {
		resp.ErrorCode, resp.ErrorMessage = kerr.SASLAuthenticationFailed.Code, new(s.publicText(err))
		return Reply{Response: resp, Err: err, Rejected: true}
	}
	resp.ErrorMessage = new("")
	if s.state == loggedIn && s.ends.After(now) {
		resp.SessionLifetimeMillis = s.ends.Sub(now).Milliseconds()
	}
	return Reply{Response: resp}
}

// publicText returns Kafka's message for a failed login.
func (s *Session) publicText(err error) string {
	if f, ok := errors.AsType[*failure](err); ok {
		return f.public
	}
	phase := "authentication"
	if s.identity != nil {
		phase = "re-authentication"
	}
	return fmt.Sprintf("Authentication failed during %s due to invalid credentials with SASL mechanism %s", phase, s.mechanism.Name)
}

// Token handles a message of the exchange and returns the reply. An error is a failed login.
func (s *Session) Token(now time.Time, message []byte) ([]byte, error) {
	if s.exchange == nil {
		s.state = failed
		return nil, s.errMechanism()
	}
	reply, id, err := s.exchange.Step(now, message)
	if err == nil && id != nil {
		err = s.logIn(now, id)
	}
	if err != nil {
		s.state, s.exchange = failed, nil
		return nil, fmt.Errorf("%s: %w", s.mechanism.Name, err)
	}
	return reply, nil
}

func (s *Session) logIn(now time.Time, id *Identity) error {
	if s.identity != nil && s.identity.Principal != id.Principal {
		return &failure{public: fmt.Sprintf("Cannot change principals during re-authentication from %s: %s",
			strings.Replace(s.identity.Principal, ":", ".", 1), strings.Replace(id.Principal, ":", ".", 1))}
	}
	if s.skipped {
		id.Outdated = "GSSAPI without SaslHandshake"
	}
	s.state, s.exchange, s.identity, s.ends = loggedIn, nil, id, id.Expires
	if !s.ends.IsZero() {
		// The client is given a duration. Count it on the monotonic clock, as the client does.
		s.ends = now.Add(s.ends.Sub(now))
	}
	if limit := s.mechanism.MaxSession; limit > 0 && (s.ends.IsZero() || s.ends.Sub(now) > limit) {
		s.ends = now.Add(limit)
	}
	return nil
}
