package console

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/security/audit"
	logins "github.com/highwater/highwater/internal/security/sasl"
	"github.com/highwater/highwater/internal/security/tlsconf"
)

const (
	maxSessions   = 256
	maxLoginBytes = 64 << 10
	sessionTime   = 12 * time.Hour
)

// identity is what a user has logged in with.
type identity struct {
	name      string
	principal string // "" if only the broker knows it
	sasl      sasl.Mechanism
	keys      *tlsconf.Settings
	bearer    string // the token of OAUTHBEARER
	// listener and protocol are where the login was verified. It counts nowhere else.
	listener, protocol string
	byToken            bool // the user has shown the console's Token, and is anonymous for the brokers
}

var anonymous = identity{name: "ANONYMOUS", principal: "User:ANONYMOUS"}

// countsFor reports whether a login is of the kind that a listener needs now.
func (id *identity) countsFor(t *Target) bool {
	if !t.needsLogin() {
		return id.byToken
	}
	return !id.byToken && id.listener == t.Listener && id.protocol == t.protocol
}

// visitor is the sender of one request.
type visitor struct {
	identity
	target  *Target
	address string
	ended   <-chan struct{} // closed at the end of the session
	// limited is why the visitor may neither read records nor change anything, or "".
	limited string
	session string // its token, or "" without a login
	whole   *wholeReadings
}

// visitor returns who has sent a request.
func (c *Console) visitor(r *http.Request, t *Target) (*visitor, error) {
	v := &visitor{identity: anonymous, target: t, address: r.RemoteAddr, whole: c.whole}
	switch s := c.sessions.find(r.Header.Get(sessionHeader)); {
	case s != nil && s.countsFor(t):
		v.identity, v.ended, v.session = s.identity, s.ended, r.Header.Get(sessionHeader)
	case t.needsLogin():
		return nil, errNoSession
	default:
		v.limited = "Listener " + t.Listener + " has no logins, so records and changes need the console's token. " + c.opts.Token.Hint
	}
	return v, v.checkAddress()
}

// errNoSession has a status of its own. With 401, a browser would forget the password of a proxy.
var errNoSession = refuse(http.StatusPreconditionRequired, "log in first")

// needToken asks a limited visitor for the token. Its status makes the page show the form.
func (v *visitor) needToken() error { return refuse(http.StatusPreconditionRequired, "%s", v.limited) }

func (v *visitor) checkAddress() error {
	if v.byToken { // the node's user can connect from this machine anyway
		return nil
	}
	return v.target.checkACLHosts(v.principal, sync.OnceValue(ownAddresses))
}

// sessionPage tells the pages who the user is, or how to log in.
type sessionPage struct {
	Login *loginForm `json:"login"` // nil if the user needn't log in
	// The other fields are only set for a user who may use the console.
	User      string `json:"user"`
	Anonymous bool   `json:"anonymous"`
	Node      string `json:"node"`
	Cluster   string `json:"cluster"`
	Version   string `json:"version"`
	Listener  string `json:"listener"`
	Protocol  string `json:"protocol"`
	Write     bool   `json:"write"`
	Limited   string `json:"limited"`
	Lab       bool   `json:"lab"`
}

type loginForm struct {
	SASL        bool     `json:"sasl"`
	Mechanisms  []string `json:"mechanisms"`
	Certificate bool     `json:"certificate"`
}

func (c *Console) describeSession(v *visitor, t *Target) sessionPage {
	if v == nil {
		return sessionPage{Login: &loginForm{config.UsesSASL(t.protocol), list(t.mechanisms), t.certificate}}
	}
	return sessionPage{
		User: v.name, Anonymous: !t.needsLogin(), Node: c.opts.Name, Version: kafka.Release, Listener: t.Listener, Protocol: cmp.Or(t.protocol, protocols[0]),
		Write: c.opts.Write && v.limited == "", Limited: v.limited, Lab: c.opts.Lab != nil, Cluster: c.opts.Cluster,
	}
}

// login lets a broker check the credentials, and returns the token of a new session.
func (c *Console) login(ctx context.Context, r *http.Request, t *Target, body []byte) (any, error) {
	sender := senderOf(r)
	if !c.logins.enter(sender, true) {
		return nil, refuse(http.StatusTooManyRequests, "too many logins at once; try again")
	}
	defer c.logins.leave(sender)
	// Wait even if the client leaves. Otherwise it could take turns without limit.
	<-time.After(c.pace.Reserve().Delay())
	if !t.needsLogin() {
		return c.loginWithToken(r, t, body)
	}
	id, err := parseLogin(t, body)
	if err != nil {
		return nil, err
	}
	v := &visitor{identity: id, target: t, address: r.RemoteAddr}
	if err := v.verify(ctx); err != nil {
		c.opts.Log.Debug("failed login to the console", "claimedUser", audit.Quoted(id.name), "address", r.RemoteAddr, "reason", audit.Quoted(err.Error()))
		if client.IsException(err, client.SaslAuthenticationException) && id.principal != "" {
			return nil, refuse(http.StatusForbidden, "the user or the password is wrong for this mechanism")
		}
		return nil, err
	}
	if err := v.checkAddress(); err != nil {
		return nil, err
	}
	if v.bearer != "" {
		v.nameOwner(ctx)
	}
	c.opts.Log.Info("login to the console", "user", audit.Quoted(v.name), "address", r.RemoteAddr)
	return map[string]string{"token": c.replaceSession(r, v.identity)}, nil
}

func (c *Console) loginWithToken(r *http.Request, t *Target, body []byte) (any, error) {
	var form struct{ Token string }
	if err := decode(body, &form); err != nil {
		return nil, err
	}
	if !c.opts.Token.admits(form.Token) {
		c.opts.Log.Debug("failed login to the console", "address", r.RemoteAddr, "reason", "wrong token")
		return nil, refuse(http.StatusForbidden, "that is not the console's token, and listener %s has no logins. %s", t.Listener, c.opts.Token.Hint)
	}
	id := anonymous
	id.byToken = true
	c.opts.Log.Info("login to the console", "user", audit.Quoted(id.name), "address", r.RemoteAddr)
	return map[string]string{"token": c.replaceSession(r, id)}, nil
}

// replaceSession ends the session that a browser had, which its other tabs may still use.
func (c *Console) replaceSession(r *http.Request, id identity) (token string) {
	c.sessions.remove(r.Header.Get(sessionHeader))
	return c.sessions.add(id)
}

// verify returns nil if a broker accepts the visitor's credentials.
func (v *visitor) verify(ctx context.Context) error {
	k, err := v.connect(ctx)
	if err != nil {
		return err
	}
	defer k.Close()
	_, err = k.layout([]string{})
	return err
}

// maxClaims limits the names that nameOwner tries. It is a guess.
const maxClaims = 12

// nameOwner finds the name of a valid token's user. The broker's settings decide which claim has
// it, and no request returns it. But a broker refuses an authorization id that is another name
// (RFC 7628). So the claims are tried in turn, the likely ones first.
func (v *visitor) nameOwner(ctx context.Context) {
	claims, _ := logins.ParseClaims(v.bearer) // a token that is no JWT has no names
	likely := []string{v.target.security("sasl.oauthbearer.sub.claim.name"), "sub", "preferred_username", "email", "client_id"}
	var tried []string
	for _, claim := range append(likely, slices.Sorted(maps.Keys(claims))...) {
		name, _ := claims[claim].(string)
		name = strings.TrimSpace(name)
		if name == "" || len(name) > 255 || strings.ContainsFunc(name, unicode.IsControl) || slices.Contains(tried, name) {
			continue
		}
		named := *v
		named.name, named.sasl = name, oauth.Auth{Zid: name, Token: v.bearer}.AsMechanism()
		err := named.verify(ctx)
		if err == nil {
			*v = named
		}
		tried = append(tried, name)
		if !client.IsException(err, client.SaslAuthenticationException) || len(tried) == maxClaims {
			return
		}
	}
}

// endIfRejected ends a request's session if the brokers no longer accept its credentials.
func (c *Console) endIfRejected(r *http.Request, err error) {
	if client.IsException(err, client.SaslAuthenticationException, client.SslAuthenticationException) {
		c.sessions.remove(r.Header.Get(sessionHeader))
		c.probe.forget() // the listener may have changed
	}
}

func parseLogin(t *Target, body []byte) (id identity, err error) {
	var form struct{ Mechanism, User, Password, Token, PEM, KeyPassword string }
	if err := decode(body, &form); err != nil {
		return id, err
	}
	id.listener, id.protocol = t.Listener, t.protocol
	if t.certificate {
		if id.keys, id.name, err = tlsconf.LoadUser(form.PEM, form.KeyPassword); err != nil {
			return id, refuse(http.StatusBadRequest, "read the certificate and its key: %v", err)
		}
	}
	if !config.UsesSASL(t.protocol) {
		return id, nil
	}
	secret := scram.Auth{User: form.User, Pass: form.Password}
	id.name, id.principal = form.User, "User:"+form.User
	switch {
	case !slices.Contains(t.mechanisms, form.Mechanism):
		return id, refuse(http.StatusBadRequest, "the mechanism must be one of %q", t.mechanisms)
	case form.Mechanism == "OAUTHBEARER" && form.Token != "":
		id.name, id.principal, id.bearer, id.sasl = "a token's owner", "", form.Token, oauth.Auth{Token: form.Token}.AsMechanism()
	case form.Mechanism == "OAUTHBEARER":
		return id, refuse(http.StatusBadRequest, "enter a token")
	case form.User == "" || form.Password == "" || len(form.User) > 255:
		return id, refuse(http.StatusBadRequest, "enter a user name of up to 255 bytes, and a password")
	case form.Mechanism == "PLAIN":
		id.sasl = plain.Auth{User: form.User, Pass: form.Password}.AsMechanism()
	case form.Mechanism == "SCRAM-SHA-256":
		id.sasl = secret.AsSha256Mechanism()
	default:
		id.sasl = secret.AsSha512Mechanism()
	}
	return id, nil
}

// sessions keeps the credentials of the users who are logged in, only in memory.
type sessions struct {
	mu  sync.Mutex
	all map[[sha256.Size]byte]*session // by the hash of the token, so that no lookup's time reveals it
}

type session struct {
	identity
	token string
	began time.Time
	timer *time.Timer
	ended chan struct{}
}

func (s *sessions) add(id identity) (token string) {
	n := &session{identity: id, token: rand.Text(), began: time.Now(), ended: make(chan struct{})}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all == nil {
		s.all = map[[sha256.Size]byte]*session{}
	}
	if len(s.all) >= maxSessions {
		oldest := slices.MinFunc(slices.Collect(maps.Values(s.all)), func(a, b *session) int {
			// A user who logs in again and again loses only sessions of their own.
			return cmp.Or(first(a.name == id.name, b.name == id.name), a.began.Compare(b.began))
		})
		s.removeLocked(oldest.token)
	}
	n.timer = time.AfterFunc(sessionTime, func() { s.remove(n.token) })
	s.all[sha256.Sum256([]byte(n.token))] = n
	return n.token
}

func (s *sessions) find(token string) *session {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.all[sha256.Sum256([]byte(token))]
}

func (s *sessions) remove(token string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.removeLocked(token)
}

func (s *sessions) removeLocked(token string) {
	key := sha256.Sum256([]byte(token))
	if old := s.all[key]; old != nil {
		old.timer.Stop()
		close(old.ended)
		delete(s.all, key)
	}
}
