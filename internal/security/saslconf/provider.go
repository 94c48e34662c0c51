package saslconf

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/backoff"
	"github.com/highwater/highwater/internal/security/tlsconf"
)

// endpoint is a URL of an identity provider, or a file that stands in for it.
type endpoint struct {
	key      string // the property with the URL
	url      *url.URL
	jaasKey  string            // the property with the login module
	tls      *tlsconf.Settings // nil for a file
	noAccept bool              // leave out the header Accept, which some providers refuse
}

// question is a request to an endpoint.
type question struct {
	form  url.Values // posted, unless it is nil
	login string     // the header Authorization, or ""
	// secret is hidden where an error quotes the provider's reason. Without it, nothing is quoted.
	secret string
}

func basicLogin(user, password string) string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+password))
}

const (
	allowedURLs     = "org.apache.kafka.sasl.oauthbearer.allowed.urls"
	maxDocument     = 1 << 20          // a key set or a token has a few kilobytes
	maxRedirects    = 20               // as in Java
	providerTimeout = 10 * time.Second // Kafka retries for this long
)

// endpoint returns the endpoint that a property names. As in Kafka, the ssl.* options of the login
// module configure HTTPS.
func (p Properties) endpoint(key string) (*endpoint, error) {
	text := p.Get(key)
	u, err := url.Parse(text)
	if err != nil || !slices.Contains([]string{"http", "https", "file"}, u.Scheme) {
		return nil, fmt.Errorf("%s must be a URL that has the scheme http, https or file", key)
	}
	if !p.allows(text) {
		return nil, notAllowed(key, u.Redacted())
	}
	e := &endpoint{key: key, url: u, jaasKey: p.jaasKey()}
	if e.isFile() {
		return e, nil
	}
	options, err := p.options()
	if err != nil {
		return nil, err
	}
	defaults := map[string]string{"ssl.endpoint.identification.algorithm": "https"}
	// Java's own key store only applies if the login module has no ssl.* options.
	if path := tlsconf.JavaOption("javax.net.ssl.keyStore"); u.Scheme == "https" && path != "NONE" && len(withPrefix(options, "ssl.")) == 0 {
		defaults["ssl.keystore.location"], defaults["ssl.keystore.password"] = path, tlsconf.JavaOption("javax.net.ssl.keyStorePassword")
	}
	maps.Copy(defaults, options)
	if e.tls, err = tlsconf.Load(func(key string) string { return defaults[key] }); err != nil {
		return nil, fmt.Errorf("%s: %w", e.where(), err)
	}
	return e, nil
}

// allows reports whether a URL may be read.
func (p Properties) allows(url string) bool {
	dynamic := p.Trusted != nil && !p.Trusted(url)
	return !dynamic || slices.Contains(strings.Split(tlsconf.JavaOption(allowedURLs), ","), url)
}

func notAllowed(key, url string) error {
	return fmt.Errorf("%s: %s is not allowed in a dynamic config; add it to -D%s in KAFKA_OPTS", key, url, allowedURLs)
}

func (e *endpoint) isFile() bool { return e.url.Scheme == "file" }

// where says which settings configure HTTPS, because those of the listener don't.
func (e *endpoint) where() string {
	return "the TLS settings for " + e.key + " are options of the JAAS entry in " + e.jaasKey + ", or -Djavax.net.ssl.* in KAFKA_OPTS"
}

// read returns the endpoint's document. If form is not nil, read posts it as the given user.
func (e *endpoint) read(ctx context.Context, form url.Values, user, password string) ([]byte, error) {
	if form == nil {
		return e.ask(ctx, question{})
	}
	return e.ask(ctx, question{form, basicLogin(user, password), password})
}

func (e *endpoint) ask(ctx context.Context, q question) (data []byte, err error) {
	if e.isFile() {
		data, err = readFile(cmp.Or(e.url.Path, e.url.Opaque))
	} else {
		data, err = e.request(ctx, q)
	}
	if errors.As(err, new(*tls.CertificateVerificationError)) {
		err = fmt.Errorf("%w; %s", err, e.where())
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", e.key, err)
	}
	return data, nil
}

func readFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, maxDocument))
}

// request follows redirects itself, because each host needs its own TLS configuration. Like Java,
// it never goes from https to http. It never sends a secret to another URL than the configured one.
func (e *endpoint) request(ctx context.Context, q question) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, providerTimeout)
	defer cancel()
	for u, redirects := e.url, 0; ; redirects++ {
		resp, data, err := e.exchange(ctx, u, q)
		if err != nil || resp.StatusCode/100 == 2 {
			return data, err
		}
		failure := &statusError{status: resp.StatusCode, text: fmt.Sprintf("%s responded with HTTP status %d", u.Redacted(), resp.StatusCode)}
		next, err := resp.Location()
		if err != nil || resp.StatusCode/100 != 3 {
			if q.secret != "" {
				failure.text += reason(data, q.secret)
			}
			return nil, failure
		}
		if q.form != nil || redirects == maxRedirects || (next.Scheme != u.Scheme && next.Scheme != "https") {
			failure.text += fmt.Sprintf(" and redirects to %.200s; configure the final URL", next.Redacted())
			return nil, failure
		}
		u, q.login = next, ""
	}
}

// exchange sends one request, and returns the response with its body.
func (e *endpoint) exchange(ctx context.Context, u *url.URL, q question) (*http.Response, []byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), strings.NewReader(q.form.Encode()))
	if err != nil {
		return nil, nil, err
	}
	if !e.noAccept {
		req.Header.Set("Accept", "application/json")
	}
	if q.login != "" {
		req.Header.Set("Authorization", q.login)
	}
	if q.form != nil {
		req.Method = http.MethodPost
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	client := http.Client{
		Transport:     &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: e.tls.Client(u.Hostname()), DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	resp, err := client.Do(req)
	if err != nil {
		return nil, nil, err
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(io.LimitReader(resp.Body, maxDocument))
	return resp, data, err
}

// statusError is a response that isn't a success.
type statusError struct {
	status int
	text   string
}

func (e *statusError) Error() string { return e.text }

// reason returns why a token was refused, in the form of RFC 6749 or of Okta, or else "". It never
// returns other parts of the response, because they could be confidential.
func reason(response []byte, secret string) string {
	var fields map[string]any
	_ = json.Unmarshal(response, &fields) // the status has to do
	var parts []string
	for _, name := range []string{"error", "error_description", "errorCode", "errorSummary"} {
		if text, ok := fields[name].(string); ok {
			parts = append(parts, text)
		}
	}
	if len(parts) == 0 {
		return ""
	}
	// A short secret may also be a part of a word, such as the b in "forbidden".
	whole := regexp.MustCompile(`(^|\PL)` + regexp.QuoteMeta(strings.ToValidUTF8(secret, "?")) + `($|\PL)`)
	return fmt.Sprintf(": %.500q", whole.ReplaceAllString(strings.Join(parts, ": "), "${1}[secret]${2}"))
}

// temporary reports whether another request may succeed where one has failed with err.
func temporary(err error) bool {
	if e, ok := errors.AsType[*statusError](err); ok {
		return e.status == http.StatusRequestTimeout || e.status == http.StatusTooManyRequests || (e.status >= 500 && e.status != http.StatusNotImplemented)
	}
	return !tlsconf.Rejected(err)
}

// retry calls try until it succeeds or providerTimeout has passed, as long as again accepts its
// errors. The pauses are Kafka's defaults.
func retry(ctx context.Context, try func() error, again func(error) bool) error {
	ctx, cancel := context.WithTimeout(ctx, providerTimeout)
	defer cancel()
	retries := backoff.Unlimited(100 * time.Millisecond)
	for wait := retries.First; ; wait = retries.Next(wait) {
		err := try()
		if deadline, _ := ctx.Deadline(); err == nil || !again(err) || time.Until(deadline) < wait {
			return err
		}
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return err
		}
	}
}
