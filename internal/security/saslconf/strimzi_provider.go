package saslconf

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/security/sasl"
	"github.com/highwater/highwater/internal/security/strimzioauth"
	"github.com/highwater/highwater/internal/security/tlsconf"
)

// maxQuestions limits the concurrent requests for one listener's logins, because any stranger can
// cause one. Kafka has one for each network thread, so 3 by default.
const maxQuestions = 16

// strimziProvider is the identity provider that the options of Strimzi's library describe.
type strimziProvider struct {
	o                                    strimzioauth.Options
	keys, introspection, userInfo, token *endpoint // nil if not set
	questions                            chan struct{}
}

func (p Properties) strimziProvider(entry map[string]string) (*strimziProvider, error) {
	o, err := strimzioauth.Merge(entry, os.Environ())
	if err != nil {
		return nil, err
	}
	if text := p.Get("sasl.jaas.config"); text == "" || (p.Trusted != nil && p.Trusted(text)) {
		p.Trusted = nil // the entry is from a file
	}
	for _, key := range []string{"oauth.server.bearer.token.location", "oauth.access.token.location"} {
		if path, ok := entry[key]; ok && !p.allows("file:"+path) {
			return nil, notAllowed(key, "file:"+path)
		}
	}
	settings, err := strimziTLS(o)
	at := func(name string) *endpoint {
		if !o.Has(name) || err != nil {
			return nil
		}
		e := &endpoint{key: "oauth." + name, jaasKey: p.jaasKey(), tls: settings, noAccept: !o.Flag("include.accept.header", true)}
		if e.url, err = url.Parse(o[name]); err != nil || (e.url.Scheme != "http" && e.url.Scheme != "https") {
			err = fmt.Errorf("%s must be a URL that has the scheme http or https", e.key)
		} else if o[name] == entry[e.key] && !p.allows(o[name]) {
			err = notAllowed(e.key, e.url.Redacted())
		}
		return e
	}
	s := &strimziProvider{o, at("jwks.endpoint.uri"), at("introspection.endpoint.uri"), at("userinfo.endpoint.uri"), at("token.endpoint.uri"), make(chan struct{}, maxQuestions)}
	return s, err
}

func strimziTLS(o strimzioauth.Options) (*tlsconf.Settings, error) {
	inline := o.Has("ssl.truststore.certificates")
	if inline && !strings.EqualFold(o["ssl.truststore.type"], "PEM") {
		return nil, errors.New("oauth.ssl.truststore.certificates needs oauth.ssl.truststore.type=PEM")
	}
	if (inline && o["ssl.truststore.certificates"] == "") || (!inline && o.Has("ssl.truststore.location") && o["ssl.truststore.location"] == "") {
		return nil, errors.New("the trust store in the oauth.ssl.truststore.* options is empty")
	}
	settings, err := tlsconf.Load(func(key string) string {
		switch {
		case key == "ssl.endpoint.identification.algorithm" && !o.Has(key):
			return "https"
		case key == "ssl.truststore.location" && inline:
			return ""
		}
		return o[key]
	})
	if err != nil {
		return nil, fmt.Errorf("oauth.%w", err) // the text begins with the key
	}
	return settings, nil
}

// ownLogin returns the header with which a listener asks for keys or about a token, or "".
func (s *strimziProvider) ownLogin() (string, error) {
	switch o := s.o; {
	case o.Has("server.bearer.token.location"): // Kubernetes replaces this file regularly
		data, err := readFile(o["server.bearer.token.location"])
		if err != nil {
			return "", fmt.Errorf("oauth.server.bearer.token.location: %w", err)
		}
		return "Bearer " + strings.TrimSpace(string(data)), nil
	case o.Has("server.bearer.token"):
		return "Bearer " + o["server.bearer.token"], nil
	case o.Has("client.id"):
		return basicLogin(o["client.id"], o["client.secret"]), nil
	}
	return "", nil
}

// readKeys returns the document with the provider's keys.
func (s *strimziProvider) readKeys(ctx context.Context) ([]byte, error) {
	login, err := s.ownLogin()
	if err != nil {
		return nil, err
	}
	return s.keys.ask(ctx, question{login: login})
}

// introspect returns what the provider says about a token (RFC 7662).
func (s *strimziProvider) introspect(ctx context.Context, token string) (strimzioauth.Claims, error) {
	login, err := s.ownLogin()
	if err != nil {
		return nil, err
	}
	if len(token) > sasl.MaxToken {
		return nil, errors.New("the token is too long")
	}
	name := cmp.Or(strings.TrimSpace(s.o["introspection.token.param.name"]), "token")
	return s.ask(ctx, s.introspection, question{form: url.Values{name: {token}}, login: login})
}

// grant returns a token for a client's ID and secret.
func (s *strimziProvider) grant(ctx context.Context, id, secret string) (grant, error) {
	form := url.Values{"grant_type": {cmp.Or(s.o["client.credentials.grant.type"], "client_credentials")}}
	for _, name := range []string{"scope", "audience"} {
		if s.o.Has(name) {
			form.Set(name, s.o[name])
		}
	}
	answer, err := s.ask(ctx, s.token, question{form: form, login: basicLogin(url.QueryEscape(id), url.QueryEscape(secret))})
	if err != nil {
		return grant{}, err
	}
	return grantOf(s.token, answer)
}

// ask returns an endpoint's answer. All attempts together end after providerTimeout.
func (s *strimziProvider) ask(ctx context.Context, e *endpoint, q question) (strimzioauth.Claims, error) {
	ctx, cancel := context.WithTimeout(ctx, providerTimeout)
	defer cancel()
	select {
	case s.questions <- struct{}{}:
		defer func() { <-s.questions }()
	case <-ctx.Done():
		return nil, fmt.Errorf("too many logins are waiting for %s", e.key)
	}
	for left := s.o.Number("http.retries", 0); ; left-- {
		data, err := e.ask(ctx, q)
		if err == nil {
			return strimzioauth.ParseClaims(data)
		} else if left <= 0 || !temporary(err) {
			return nil, err
		}
		select {
		case <-time.After(duration.Millis(s.o.Number("http.retry.pause.millis", 0))):
		case <-ctx.Done():
			return nil, err
		}
	}
}
