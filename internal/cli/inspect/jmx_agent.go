package inspect

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/observe/jolokia"
	"github.com/highwater/highwater/internal/security/tlsconf"
)

// jmxAgent sends requests to a node's /jolokia.
type jmxAgent struct {
	given string // the URL on the command line
	url   *url.URL
	login string // USER=PASSWORD, or ""
	http  *http.Client
}

type jmxRequest struct {
	Type      string   `json:"type"`
	MBean     string   `json:"mbean,omitempty"`
	Attribute []string `json:"attribute,omitempty"`
}

type jmxResponse struct {
	Status int
	Error  string
	Value  any
}

// jmxTimeout is above the time after which a node gives up on a request.
const jmxTimeout = time.Minute

func newJMXAgent(given, login string, secure bool) (*jmxAgent, error) {
	u, err := agentURL(given, secure)
	if err != nil {
		return nil, err
	}
	if login != "" && !strings.Contains(login, "=") {
		return nil, tool.Terse("--jmx-auth-prop must have the form USER=PASSWORD")
	}
	transport := new(http.Transport)
	if u.Scheme == "https" {
		settings, err := tlsconf.LoadJava()
		if err != nil {
			return nil, err
		}
		transport.TLSClientConfig = settings.Client(u.Hostname())
	}
	stay := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return &jmxAgent{given, u, login, &http.Client{Transport: transport, Timeout: jmxTimeout, CheckRedirect: stay}}, nil
}

// agentURL accepts the URL of an HTTP listener, or a JMX URL whose last host and port are its own.
func agentURL(given string, secure bool) (*url.URL, error) {
	text := given
	if strings.HasPrefix(given, "service:jmx:") {
		address, _, _ := strings.Cut(given[strings.LastIndex(given, "//")+2:], "/")
		host, port, err := net.SplitHostPort(address)
		if err != nil {
			return nil, tool.Tersef("%s has no host and port; use service:jmx:rmi:///jndi/rmi://HOST:PORT/jmxrmi", given)
		}
		text = "http://" + net.JoinHostPort(cmp.Or(host, "localhost"), port)
	}
	u, err := url.Parse(text)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" {
		return nil, tool.Terse("Service URL must start with service:jmx:")
	}
	if u.User != nil {
		return nil, tool.Terse("--jmx-url must not contain a user; use --jmx-auth-prop")
	}
	if secure {
		u.Scheme = "https"
	}
	u.Path = cmp.Or(strings.TrimSuffix(u.Path, "/"), jolokia.Path) + "/"
	u.RawQuery = "canonicalNaming=false&ignoreErrors=true" // Kafka's tool prints type before name
	return u, nil
}

// ask sends requests. The error is Terse if the server has answered, so that retrying won't help.
func (a *jmxAgent) ask(ctx context.Context, requests []jmxRequest) (responses []jmxResponse, err error) {
	body, err := json.Marshal(requests)
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, a.url.String(), bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/json")
	if user, password, ok := strings.Cut(a.login, "="); ok {
		req.SetBasicAuth(user, password)
	}
	resp, err := a.http.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 300)) // the status is enough
		return nil, tool.Tersef("Could not connect to JMX url %s: %s: %s", a.given, resp.Status, tool.Printable(strings.TrimSpace(string(text))))
	}
	decoder := json.NewDecoder(resp.Body)
	decoder.UseNumber() // keeps Java's format
	if err := decoder.Decode(&responses); err != nil || len(responses) != len(requests) {
		return nil, tool.Tersef("%s did not answer like Jolokia", a.given)
	}
	return responses, nil
}

// askEach sends a request for each query. A query that matches nothing has the value nil.
func (a *jmxAgent) askEach(ctx context.Context, kind string, queries, attributes []string) (values []any, err error) {
	requests := make([]jmxRequest, len(queries))
	for i, q := range queries {
		requests[i] = jmxRequest{kind, q, attributes}
	}
	responses, err := a.ask(ctx, requests)
	for _, r := range responses {
		if r.Status != http.StatusOK && r.Status != http.StatusNotFound && !strings.Contains(r.Error, "No matching attributes") {
			return nil, tool.Terse(tool.Printable(r.Error))
		}
		values = append(values, r.Value)
	}
	return values, err
}

// search returns the names of the MBeans for each query.
func (a *jmxAgent) search(ctx context.Context, queries []string) ([][]string, error) {
	values, err := a.askEach(ctx, "search", queries, nil)
	found := make([][]string, len(values))
	for i, value := range values {
		names, _ := value.([]any)
		for _, name := range names {
			found[i] = append(found[i], fmt.Sprint(name))
		}
	}
	return found, err
}

// read returns the attributes for each query. For a pattern, they are grouped by MBean.
func (a *jmxAgent) read(ctx context.Context, queries, attributes []string) ([]map[string]any, error) {
	values, err := a.askEach(ctx, "read", queries, attributes)
	results := make([]map[string]any, len(values))
	for i, value := range values {
		results[i], _ = value.(map[string]any)
	}
	return results, err
}

// jmxText returns a value as Java prints it. ok is false if the attribute doesn't exist.
func jmxText(value any) (text string, ok bool) {
	if value == nil {
		return "NaN", true
	}
	if inner, _ := value.(map[string]any); inner[".error"] != nil {
		return "", false
	}
	return tool.Printable(fmt.Sprint(value)), true
}
