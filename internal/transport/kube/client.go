package kube

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// AccountDir has the token of the pod's service account, and the authority of the API server.
const AccountDir = "/var/run/secrets/kubernetes.io/serviceaccount"

// Client is a client of the Kubernetes API. The few calls that we need don't justify a dependency.
type Client struct {
	http                  *http.Client
	url, token, namespace string // token is a path, because the kubelet renews the file
}

// New returns a client with the service account in dir.
func New(getenv func(string) string, dir, namespace string) (*Client, error) {
	authority, err := os.ReadFile(filepath.Join(dir, "ca.crt"))
	if err != nil {
		return nil, fmt.Errorf("read the pod's service account: %w", err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authority)
	return &Client{
		http:  &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}},
		url:   "https://" + net.JoinHostPort(getenv("KUBERNETES_SERVICE_HOST"), getenv("KUBERNETES_SERVICE_PORT")),
		token: filepath.Join(dir, "token"), namespace: namespace,
	}, nil
}

// Close closes the connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// ErrNotFound is the answer for an object that doesn't exist.
var ErrNotFound = errors.New("not found")

// statusError is any other refusal of the API server.
type statusError struct {
	error
	code int
}

// Call sends in and decodes the answer into out. Both may be nil. {} in path is the namespace.
func (c *Client) Call(ctx context.Context, method, path string, in, out any) error {
	path = strings.Replace(path, "{}", "namespaces/"+c.namespace, 1)
	if err := c.exchange(ctx, method, path, in, out); err != nil {
		return fmt.Errorf("%s %s: %w", method, path, err)
	}
	return nil
}

func (c *Client) exchange(ctx context.Context, method, path string, in, out any) error {
	token, err := os.ReadFile(c.token)
	if err != nil {
		return err
	}
	var body []byte
	if in != nil {
		if body, err = json.Marshal(in); err != nil {
			return err
		}
	}
	req, err := http.NewRequestWithContext(ctx, method, c.url+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+string(bytes.TrimSpace(token)))
	req.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		req.Header.Set("Content-Type", "application/merge-patch+json")
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return errors.Unwrap(err) // without the URL
	}
	defer resp.Body.Close()
	switch body, err = io.ReadAll(resp.Body); {
	case err != nil:
		return err
	case resp.StatusCode == http.StatusNotFound:
		return ErrNotFound
	case resp.StatusCode >= 300:
		var status struct{ Message string }
		_ = json.Unmarshal(body, &status) // a proxy may answer with something else
		return statusError{fmt.Errorf("%s %s", resp.Status, status.Message), resp.StatusCode}
	case out == nil:
		return nil
	}
	return json.Unmarshal(body, out)
}
