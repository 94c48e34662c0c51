package saslconf

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	franz "github.com/twmb/franz-go/pkg/sasl"
	franzoauth "github.com/twmb/franz-go/pkg/sasl/oauth"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/security/sasl"
	"github.com/highwater/highwater/internal/security/strimzioauth"
)

const tokenKey = "sasl.oauthbearer.token.endpoint.url"

// tokenSource provides the bearer tokens of a node or a tool.
type tokenSource interface {
	// token returns a token that is valid now.
	token(context.Context) (string, error)
	// refused reports that a listener has not accepted a token.
	refused(token string)
	// start and stop begin and end the work in the background. token implies start.
	start(context.Context)
	stop()
}

// localTokens is a tokenSource that needs no provider.
type localTokens func(context.Context) (string, error)

func (f localTokens) token(ctx context.Context) (string, error) { return f(ctx) }
func (localTokens) refused(string)                              {}
func (localTokens) start(context.Context)                       {}
func (localTokens) stop()                                       {}

func (p Properties) oauthClient(options map[string]string) (franz.Mechanism, error) {
	newSource, prefix := unsignedTokens, "unsecuredLoginExtension_"
	if handler := p.class("sasl.login.callback.handler.class"); handler == "OAuthBearerLoginCallbackHandler" || (handler == "" && p.Get(tokenKey) != "") {
		newSource, prefix = p.providerTokens, "extension_"
	} else if p.namesStrimzi(loginHandlerKey) {
		newSource, prefix = p.strimziTokens, "oauth.sasl.extension."
	}
	source, err := newSource(options)
	if err != nil {
		return nil, err
	}
	return bearer{source, withPrefix(options, prefix)}, nil
}

// bearer is the client's side of OAUTHBEARER.
type bearer struct {
	source     tokenSource
	extensions map[string]string
}

func (bearer) Name() string { return oauth }

func (b bearer) Authenticate(ctx context.Context, host string) (franz.Session, []byte, error) {
	token, err := b.source.token(ctx)
	if err != nil {
		return nil, nil, err
	}
	session, message, err := franzoauth.Auth{Token: token, Extensions: b.extensions}.AsMechanism().Authenticate(ctx, host)
	refused := func() { b.source.refused(token) }
	return bearerSession{session, refused, time.AfterFunc(answerPatience, refused)}, message, err
}

// Close implements franz.ClosingMechanism.
func (b bearer) Close() { b.source.stop() }

// answerPatience is when a login without an answer counts as refused. Strimzi's library refuses
// with an error code, which a session never sees. A wrong guess only renews the token early.
const answerPatience = 5 * time.Second

type bearerSession struct {
	franz.Session
	refused    func()
	unanswered *time.Timer
}

func (s bearerSession) Challenge(answer []byte) (bool, []byte, error) {
	s.unanswered.Stop()
	if len(answer) > 0 { // only a refusal has a text (RFC 7628)
		s.refused()
	}
	return s.Session.Challenge(answer)
}

// withPrefix returns the options whose names have a prefix, without the prefix.
func withPrefix(options map[string]string, prefix string) map[string]string {
	out := map[string]string{}
	for key, value := range options {
		if name, ok := strings.CutPrefix(key, prefix); ok {
			out[name] = value
		}
	}
	return out
}

// unsignedTokens makes up tokens from the unsecuredLogin… options.
func unsignedTokens(options map[string]string) (tokenSource, error) {
	claims := sasl.Claims{}
	for name, value := range withPrefix(options, "unsecuredLoginStringClaim_") {
		claims[name] = value
	}
	for name, value := range withPrefix(options, "unsecuredLoginListClaim_") {
		if value != "" { // its first character is the separator
			claims[name] = strings.Split(value[1:], value[:1])
		}
	}
	for name, value := range withPrefix(options, "unsecuredLoginNumberClaim_") {
		var err error
		if claims[name], err = strconv.ParseFloat(value, 64); err != nil {
			return nil, fmt.Errorf("unsecuredLoginNumberClaim_%s: %q is not a number", name, value)
		}
	}
	if len(claims) == 0 {
		return nil, fmt.Errorf("%w for OAUTHBEARER; set %s, or the JAAS option unsecuredLoginStringClaim_sub", ErrNoLogin, tokenKey)
	}
	const lifetimeOption = "unsecuredLoginLifetimeSeconds"
	lifetime, err := parseDuration(lifetimeOption, cmp.Or(options[lifetimeOption], "3600"), time.Second)
	return localTokens(func(context.Context) (string, error) {
		claims, now := maps.Clone(claims), time.Now()
		claims["iat"], claims["exp"] = now.Unix(), now.Add(lifetime).Unix()
		payload, err := json.Marshal(claims)
		encode := base64.RawURLEncoding.EncodeToString
		return encode([]byte(`{"alg":"none"}`)) + "." + encode(payload) + ".", err
	}), err
}

// providerTokens reads tokens from a file, or gets them with the client credentials grant.
func (p Properties) providerTokens(options map[string]string) (tokenSource, error) {
	from, err := p.endpoint(tokenKey)
	if err := cmp.Or(p.checkClasses("sasl.oauthbearer.jwt.retriever.class"), err); err != nil {
		return nil, err
	}
	if from.isFile() {
		return fileTokens(from, checkJWT), nil
	}
	id := cmp.Or(p.Get("sasl.oauthbearer.client.credentials.client.id"), options["clientId"])
	secret := cmp.Or(p.Get("sasl.oauthbearer.client.credentials.client.secret"), options["clientSecret"])
	if id == "" || secret == "" {
		return nil, errors.New("set sasl.oauthbearer.client.credentials.client.id and sasl.oauthbearer.client.credentials.client.secret; assertions are not supported")
	}
	if strings.EqualFold(p.Get("sasl.oauthbearer.header.urlencode"), "true") {
		id, secret = url.QueryEscape(id), url.QueryEscape(secret)
	}
	form := url.Values{"grant_type": {"client_credentials"}}
	if scope := cmp.Or(p.Get("sasl.oauthbearer.scope"), options["scope"]); scope != "" {
		form.Set("scope", scope)
	}
	return p.newRenewer(func(ctx context.Context) (grant, error) {
		var data []byte
		err := retry(ctx, func() (err error) { data, err = from.read(ctx, form, id, secret); return err }, temporary)
		if err != nil {
			return grant{}, err
		}
		answer, _ := strimzioauth.ParseClaims(data) // grantOf reports that the token is missing
		return grantOf(from, answer)
	}), nil
}

// fileTokens reads a token from a file for each login. check keeps it from sending another kind of
// file.
func fileTokens(from *endpoint, check func(token string) error) localTokens {
	return func(ctx context.Context) (string, error) {
		data, err := from.read(ctx, nil, "", "")
		if err != nil {
			return "", err
		}
		text, err := config.DecodeText(data)
		if err == nil && !utf8.Valid(text) {
			err = config.ErrNotUTF8
		}
		if err != nil {
			return "", fmt.Errorf("%s: %s: %w", from.key, from.url.Redacted(), err)
		}
		token := strings.TrimSpace(string(text))
		if err := check(token); err != nil {
			return "", fmt.Errorf("%s: %w", from.key, err)
		}
		return token, nil
	}
}

// checkJWT is for Kafka's login handler, which only sends JWTs.
func checkJWT(token string) error {
	_, err := sasl.ParseClaims(token)
	return err
}

// checkOpaque is for Strimzi's login handler, which sends any token, whatever
// oauth.access.token.is.jwt says.
func checkOpaque(token string) error {
	if token == "" || strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return errors.New("the file must contain one token: a single line of ASCII without blanks")
	}
	return nil
}
