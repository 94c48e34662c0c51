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
	"sync/atomic"
	"time"

	franz "github.com/twmb/franz-go/pkg/sasl"
	franzoauth "github.com/twmb/franz-go/pkg/sasl/oauth"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/security/sasl"
)

const tokenKey = "sasl.oauthbearer.token.endpoint.url"

// tokenSource returns a bearer token that is valid now.
type tokenSource func(ctx context.Context, now time.Time) (string, error)

func (p Properties) oauthClient(options map[string]string) (franz.Mechanism, error) {
	newSource, prefix := unsignedTokens, "unsecuredLoginExtension_"
	if handler := p.class("sasl.login.callback.handler.class"); handler == "OAuthBearerLoginCallbackHandler" || handler == "" && p.Get(tokenKey) != "" {
		newSource, prefix = p.providerTokens, "extension_"
	} else if p.namesStrimzi(loginHandlerKey) {
		newSource, prefix = p.strimziTokens, "oauth.sasl.extension."
	}
	source, err := newSource(options)
	if err != nil {
		return nil, err
	}
	extensions := withPrefix(options, prefix)
	return franzoauth.Oauth(func(ctx context.Context) (franzoauth.Auth, error) {
		token, err := source(ctx, time.Now())
		return franzoauth.Auth{Token: token, Extensions: extensions}, err
	}), nil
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
	return func(_ context.Context, now time.Time) (string, error) {
		claims := maps.Clone(claims)
		claims["iat"], claims["exp"] = now.Unix(), now.Add(lifetime).Unix()
		payload, err := json.Marshal(claims)
		encode := base64.RawURLEncoding.EncodeToString
		return encode([]byte(`{"alg":"none"}`)) + "." + encode(payload) + ".", err
	}, err
}

// providerTokens reads tokens from a file, or gets them with the client credentials grant.
func (p Properties) providerTokens(options map[string]string) (tokenSource, error) {
	from, err := p.endpoint(tokenKey)
	if err := cmp.Or(p.checkClasses("sasl.oauthbearer.jwt.retriever.class"), err); err != nil {
		return nil, err
	}
	if from.isFile() {
		return fileTokens(from), nil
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
	return cachedTokens(func(ctx context.Context, _ time.Time) (string, error) {
		var data []byte
		err := retry(ctx, func() (err error) { data, err = from.read(ctx, form, id, secret); return err }, temporary)
		if err != nil {
			return "", err
		}
		var resp struct {
			Token string `json:"access_token"`
		}
		if json.Unmarshal(data, &resp) != nil || resp.Token == "" {
			return "", errors.New(tokenKey + ": the response has no access_token")
		}
		return resp.Token, nil
	}), nil
}

// fileTokens reads a JWT from a file for each login.
func fileTokens(from *endpoint) tokenSource {
	return func(ctx context.Context, _ time.Time) (string, error) {
		data, err := from.read(ctx, nil, "", "")
		if err != nil {
			return "", err
		}
		token := strings.TrimSpace(string(config.DecodeText(data)))
		if _, err := sasl.ParseClaims(token); err != nil { // never send another kind of file
			return "", fmt.Errorf("%s: %w", from.key, err)
		}
		return token, nil
	}
}

// cachedTokens reuses a token for 80% of its lifetime, which is Kafka's default. While the provider
// is down, it reuses the token until it expires.
func cachedTokens(fetch tokenSource) tokenSource {
	type entry struct {
		token          string
		renew, expires time.Time
	}
	var cache atomic.Pointer[entry]
	cache.Store(&entry{})
	return func(ctx context.Context, now time.Time) (string, error) {
		last := cache.Load()
		if now.Before(last.renew) {
			return last.token, nil
		}
		if now.Before(last.expires) {
			// A provider that hangs must not use up the time for connecting.
			const patience, pause = time.Second, 10 * time.Second
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, patience)
			defer cancel()
			cache.CompareAndSwap(last, &entry{last.token, now.Add(min(pause, last.expires.Sub(now))), last.expires})
		}
		token, err := fetch(ctx, now)
		if err != nil && now.Before(last.expires) {
			return last.token, nil
		}
		if claims, err := sasl.ParseClaims(token); err == nil {
			expires, _ := claims.Time("exp")
			cache.Store(&entry{token, now.Add(expires.Sub(now) / 5 * 4), expires})
		}
		return token, err
	}
}
