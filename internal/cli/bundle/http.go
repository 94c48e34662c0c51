package bundle

// This file has the parts that come from the node's HTTP listener.

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"sync"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/security/tlsconf"
)

// get returns a part with the answer for a path. It logs in with the node's own settings.
func (c *collector) get(path string) func(context.Context, io.Writer) error {
	return c.ofNode(func(ctx context.Context, w io.Writer) error {
		h, err := c.node.HTTP()
		switch {
		case err != nil:
			return err
		case h == nil || h.Port == 0:
			return errors.New("the node has no highwater.http.listener with a fixed port")
		case h.Open && path != "/metrics":
			return errors.New("with highwater.http.open, the node only serves metrics")
		}
		transport, scheme := &http.Transport{DisableKeepAlives: true}, "http://"
		if h.TLS {
			scheme = "https://"
			if transport.TLSClientConfig, err = ownCertificate(h); err != nil {
				return err
			}
		}
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+client.JoinAddress(cmp.Or(h.Host, "127.0.0.1"), int32(h.Port))+path, nil)
		if err != nil {
			return err
		}
		if users := slices.Sorted(maps.Keys(h.Users)); len(users) > 0 {
			req.SetBasicAuth(users[0], h.Users[users[0]])
		}
		resp, err := transport.RoundTrip(req) // follows no redirect
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusServiceUnavailable { // the node isn't healthy
			return fmt.Errorf("the HTTP listener answered %s", resp.Status)
		}
		_, err = io.Copy(w, resp.Body)
		return err
	})
}

// ownCertificate returns settings that only accept a certificate from the node's key store. That
// needs neither a trust store nor a name for the loopback address.
func ownCertificate(h *config.HTTP) (*tls.Config, error) {
	settings, err := tlsconf.Load(h.Security)
	if err != nil {
		return nil, err
	}
	c := settings.Client(h.Host)
	c.VerifyConnection = func(state tls.ConnectionState) error {
		if !slices.ContainsFunc(c.Certificates, func(own tls.Certificate) bool { return bytes.Equal(own.Certificate[0], state.PeerCertificates[0].Raw) }) {
			return errors.New("the certificate of the HTTP listener is not in the node's key store")
		}
		return nil
	}
	return c, nil
}

// profiles asks the node once for two parts.
type profiles struct {
	get    func(context.Context, io.Writer) error
	once   sync.Once
	err    error
	answer struct {
		Goroutines string
		Heap       []byte
	}
}

func (p *profiles) load(ctx context.Context) error {
	p.once.Do(func() {
		var body progress
		p.err = p.get(ctx, &body)
		if p.err == nil {
			p.err = json.Unmarshal(body.content, &p.answer)
		}
	})
	return p.err
}

func (p *profiles) goroutines(ctx context.Context, w io.Writer) error {
	err := p.load(ctx)
	if err == nil {
		_, err = io.WriteString(w, p.answer.Goroutines)
	}
	return err
}

func (p *profiles) heap(ctx context.Context, w io.Writer) error {
	err := p.load(ctx)
	if err == nil {
		_, err = w.Write(p.answer.Heap)
	}
	return err
}
