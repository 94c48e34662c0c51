package saslconf

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/tlsconf"
)

// endpoint is a URL of an identity provider, or a file that stands in for it.
type endpoint struct {
	key    string // the property with the URL
	url    *url.URL
	client *http.Client
}

const (
	allowedURLs     = "org.apache.kafka.sasl.oauthbearer.allowed.urls"
	maxDocument     = 1 << 20          // a key set or a token has a few kilobytes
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
	if p.Trusted != nil && !p.Trusted(text) && !slices.Contains(strings.Split(systemProperty(allowedURLs), ","), text) {
		return nil, fmt.Errorf("%s: %s is not allowed in a dynamic config; add it to -D%s in KAFKA_OPTS", key, u.Redacted(), allowedURLs)
	}
	options, err := p.options()
	if err != nil {
		return nil, err
	}
	settings, err := tlsconf.Load(func(key string) string {
		v, set := options[key]
		if !set && key == "ssl.endpoint.identification.algorithm" {
			return "https"
		}
		return v
	})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", p.jaasKey(), err)
	}
	return &endpoint{key: key, url: u, client: &http.Client{
		Timeout:   providerTimeout,
		Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: settings.Client(u.Hostname()), DisableKeepAlives: true},
		// A redirect could lead to a URL that isn't allowed.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}, nil
}

func (e *endpoint) isFile() bool { return e.url.Scheme == "file" }

// read returns the endpoint's document. If form is not nil, read posts it as the given user.
func (e *endpoint) read(ctx context.Context, form url.Values, user, password string) ([]byte, error) {
	body, err := e.open(ctx, form, user, password)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", e.key, err)
	}
	defer body.Close()
	data, err := io.ReadAll(io.LimitReader(body, maxDocument))
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", e.key, err)
	}
	return data, nil
}

func (e *endpoint) open(ctx context.Context, form url.Values, user, password string) (io.ReadCloser, error) {
	if e.isFile() {
		return os.Open(cmp.Or(e.url.Path, e.url.Opaque))
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, e.url.String(), strings.NewReader(form.Encode()))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Accept", "application/json")
	if form != nil {
		req.Method = http.MethodPost
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		req.SetBasicAuth(user, password)
	}
	resp, err := e.client.Do(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode/100 != 2 {
		_ = resp.Body.Close() // the status is the error
		return nil, fmt.Errorf("%s responded with HTTP status %d", e.url.Redacted(), resp.StatusCode)
	}
	return resp.Body, nil
}
