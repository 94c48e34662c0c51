package observe

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/security/tlsconf/tlstest"
	"github.com/highwater/highwater/internal/testkit/alerttest"
	"github.com/highwater/highwater/internal/testkit/wait"
)

func options() Options {
	question := func(_ context.Context, q url.Values) (any, bool, error) {
		if q.Has("bad") {
			return nil, false, errors.New("bad parameter")
		}
		return "answer", !q.Has("no"), nil
	}
	return Options{
		HTTP: config.HTTP{Host: "127.0.0.1"}, Log: slog.New(slog.DiscardHandler), Jolokia: true,
		Probes: map[string]Check{"/livez": question}, Checks: map[string]Check{"/health": question},
		Metrics: func(_ context.Context, w *Writer) {
			w.Beans("kafka.server", "T").Counter("InPerSec").Int(7, w.Label("clientId", "a\"\\\n\xff"))
		},
	}
}

func TestTLSAndUsers(t *testing.T) {
	authority := tlstest.Authority(t, "ca")
	pair := authority.Issue(t, "node")
	keys := map[string]string{"ssl.keystore.type": "PEM", "ssl.truststore.type": "PEM", "ssl.truststore.certificates": authority.CertPEM}
	o := options()
	o.TLS, o.Users, o.Security = true, map[string]string{"a": "sesame"}, func(key string) string { return keys[key] }
	if _, err := Listen(o); err == nil || !strings.Contains(err.Error(), "set ssl.keystore.location") {
		t.Fatalf("without a certificate: %v", err)
	}
	var s *Server
	listen := func() {
		own := maps.Clone(keys) // each server keeps reading its keys
		o.Security = func(key string) string { return own[key] }
		started, err := Listen(o)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { started.Close() })
		s = started
	}
	client := &tls.Config{RootCAs: x509.NewCertPool()}
	client.RootCAs.AddCert(authority.Cert)
	f := func(method, user, path, want string) string {
		t.Helper()
		req, _ := http.NewRequest(method, "https://"+user+s.Addr()+path, nil)
		got := "failed"
		if resp, err := (&http.Client{Transport: &http.Transport{TLSClientConfig: client.Clone()}}).Do(req); err == nil {
			body, _ := io.ReadAll(resp.Body)
			resp.Body.Close()
			got = fmt.Sprintf("%d %s", resp.StatusCode, body)
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s %s%s: got %q, want %q", method, user, path, got, want)
		}
		return got
	}
	keys["ssl.keystore.location"] = pair.File
	listen()
	f("GET", "", "/livez", `200 "answer"`)
	f("POST", "", "/livez", "405")
	for _, user := range []string{"", "a:@", "a:sesam@", "b:sesame@", "b:@"} {
		f("GET", user, "/metrics", "401")
		f("GET", user, "/health", "401")
		f("GET", user, "/jolokia/version", "401")
		f("POST", user, "/jolokia", "401")
	}
	const user = "a:sesame@"
	inputs, _ := alerttest.Inputs(t, "alerts.yaml").Split("highwater_http_certificate_")
	if err := inputs.FindIn(f("GET", user, "/metrics", "200")); err != nil {
		t.Error(err)
	}
	f("GET", user, "/health?no", `503 "answer"`)
	f("GET", user, "/health?bad", "400 bad parameter")
	f("GET", user, "/health?a=%", "400")
	f("GET", user, "/", "404 unknown path; use one of /metrics /livez /health")
	f("GET", user, "/metrics", "# TYPE kafka_server_t_in_total counter\n"+`kafka_server_t_in_total{clientId="a\"\\\n`+"\uFFFD\"} 7\n")
	f("GET", user, "/metrics?profile=confluent", "\nkafka_server_t_inpersec{clientid=")
	f("GET", user, "/metrics?profile=x", "400")
	f("GET", user, "/jolokia/search/*:*", `["kafka.server:clientId=\"a\\\"\\\\\\n`+"\uFFFD"+`\",name=InPerSec,type=T"]`)
	f("PUT", user, "/jolokia", "405")

	keys["ssl.client.auth"], o.Users = "required", nil
	listen()
	f("GET", "", "/health", "failed")
	cert, err := tls.LoadX509KeyPair(pair.File, pair.File)
	if err != nil {
		t.Fatal(err)
	}
	client.Certificates = []tls.Certificate{cert}
	f("GET", "", "/health", "200")
}

func TestOpen(t *testing.T) {
	o := options()
	o.Open = true
	f := func(path string, want int) {
		t.Helper()
		w := httptest.NewRecorder()
		(&Server{opts: o, working: make(chan struct{}, 1)}).handle(w, httptest.NewRequest("GET", path, nil))
		if w.Code != want {
			t.Errorf("%s: got %d %s, want %d", path, w.Code, w.Body, want)
		}
	}
	f("/livez", 200)
	f("/metrics?profile=confluent", 200)
	f("/health", 403)
	f("/jolokia/version", 403)
	f("/metrics/../health", 403)
	f("/", 403)
}

func TestRenewedCertificate(t *testing.T) {
	authority, o := tlstest.Authority(t, "ca"), options()
	file := authority.Issue(t, "old").File
	o.TLS, o.Security = true, func(key string) string { return map[string]string{"ssl.keystore.location": file}[key] }
	s, err := Listen(o)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if err := os.Rename(authority.Issue(t, "new").File, file); err != nil {
		t.Fatal(err)
	}
	wait.For(t, "the new certificate", func() error {
		c, err := tls.Dial("tcp", s.Addr(), &tls.Config{InsecureSkipVerify: true})
		if err != nil {
			return err
		}
		defer c.Close()
		if name := c.ConnectionState().PeerCertificates[0].Subject.CommonName; name != "new" {
			return errors.New("it serves " + name)
		}
		return nil
	})
}

// pipes is a listener in memory, for tests with a virtual clock.
type pipes chan net.Conn

func (p pipes) Addr() net.Addr { return &net.TCPAddr{} }
func (p pipes) Close() error   { close(p); return nil }
func (p pipes) Accept() (net.Conn, error) {
	if c, ok := <-p; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

// TestSlowClients verifies that clients that stop sending or reading are limited in number and in
// time, and that a probe is answered meanwhile.
func TestSlowClients(t *testing.T) {
	for _, sent := range []string{"GET /met", "GET /metrics HTTP/1.0\r\n\r\n", "GET /livez HTTP/1.1\r\nHost: x\r\nContent-Length: 9\r\n\r\n"} {
		synctest.Test(t, func(t *testing.T) {
			l, o := make(pipes), options()
			o.Metrics = func(_ context.Context, w *Writer) { w.Gauge("large", strings.Repeat("x", 64<<10)).Int(1) }
			s := serve(o, l)
			defer s.Close()
			send := func(text string) net.Conn {
				client, server := net.Pipe()
				l <- server
				if _, err := io.WriteString(client, text); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
				return client
			}
			open := func(want int) {
				t.Helper()
				s.mu.Lock()
				defer s.mu.Unlock()
				if got := len(s.waiting) + len(s.active); got != want {
					t.Errorf("%q: %d connections, want %d", sent, got, want)
				}
			}
			for range 2 * maxConnections {
				send(sent)
			}
			open(maxConnections)
			begin := time.Now()
			if got, _ := io.ReadAll(send("GET /livez HTTP/1.0\r\n\r\n")); !strings.Contains(string(got), "200 OK") || time.Since(begin) > 0 {
				t.Errorf("%q: the probe got %q after %v", sent, got, time.Since(begin))
			}
			<-time.After(readTime + writeTime + time.Second)
			open(0)
		})
	}
}

// Clients that stop reading, or stop sending a body, must not keep a scraper from its turn.
func TestStalledClientsLoseTheirTurn(t *testing.T) {
	for _, sent := range []string{"GET /metrics HTTP/1.0\r\n\r\n", "POST /jolokia HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\n\r\n"} {
		synctest.Test(t, func(t *testing.T) {
			l, o := make(pipes), options()
			o.Metrics = func(_ context.Context, w *Writer) { w.Gauge("large", strings.Repeat("x", 256<<10)).Int(1) }
			s := serve(o, l)
			defer s.Close()
			send := func(text string) net.Conn {
				client, server := net.Pipe()
				l <- server
				if _, err := io.WriteString(client, text); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
				return client
			}
			const scrape = "GET /metrics HTTP/1.0\r\n\r\n"
			// readSlowly returns the number of bytes.
			readSlowly := func(c net.Conn, pause time.Duration) (total int64) {
				for err := error(nil); err == nil; <-time.After(pause) {
					var n int64
					n, err = io.CopyN(io.Discard, c, 64<<10)
					total += n
				}
				return total
			}
			if n := readSlowly(send(scrape), 5*time.Second); n < 256<<10 {
				t.Errorf("a client that kept nobody waiting got %d bytes", n)
			}
			slow := send(scrape)
			for range maxWorking - 1 {
				send(sent)
			}
			got := make(chan int64)
			go func() { got <- readSlowly(slow, time.Second) }()
			send(sent)
			begin := time.Now()
			if answer, _ := io.ReadAll(send(scrape)); !strings.Contains(string(answer), "200 OK") || time.Since(begin) > 3*time.Second {
				t.Errorf("%q: the scraper got %.20q after %v", sent, answer, time.Since(begin))
			}
			if n := <-got; n < 256<<10 {
				t.Errorf("a slow client got %d bytes", n)
			}
		})
	}
}
