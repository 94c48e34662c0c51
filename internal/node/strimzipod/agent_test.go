package strimzipod

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/cluster/lifecycle"
	"github.com/highwater/highwater/internal/observe/monitor"
	"github.com/highwater/highwater/internal/security/tlsconf/tlstest"
	"github.com/highwater/highwater/internal/testkit/must"
)

// get returns the status and the body, or the error.
func get(url string, secure *tls.Config) string {
	client := http.Client{Transport: &http.Transport{TLSClientConfig: secure, DisableKeepAlives: true}}
	resp, err := client.Get(url)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	return fmt.Sprintf("%d %s", resp.StatusCode, body)
}

func TestAnswers(t *testing.T) {
	f := func(broker bool, p *monitor.Progress, ready, state string) {
		t.Helper()
		a := &Agent{Broker: broker}
		defer a.Close()
		address, err := a.Listen("127.0.0.1:0", nil)
		must.Succeed(t, err)
		if p != nil {
			a.Following(func() monitor.Progress { return *p })
		}
		for path, want := range map[string]string{"/v1/ready/": ready, "/v1/broker-state/": state} {
			if got := get("http://"+address+path, nil); !strings.HasPrefix(got, want) {
				t.Errorf("%s: got %s, want %s", path, got, want)
			}
		}
	}
	f(false, nil, "503", "404")
	f(false, &monitor.Progress{}, "204", "404")
	f(true, nil, "503", `200 {"brokerState":0}`)
	f(true, &monitor.Progress{State: lifecycle.Recovery, LogsToRecover: 4, SegmentsToRecover: 9}, "503",
		`200 {"brokerState":2,"recoveryState":{"remainingLogsToRecover":4,"remainingSegmentsToRecover":9}}`)
	f(true, &monitor.Progress{State: lifecycle.Running}, "204", `200 {"brokerState":3}`)
	f(true, &monitor.Progress{State: lifecycle.PendingControlledShutdown}, "204", `200 {"brokerState":6}`)
}

func TestIdleConnectionsKeepNoProbeOut(t *testing.T) {
	a := &Agent{}
	defer a.Close()
	address, err := a.Listen("127.0.0.1:0", nil)
	must.Succeed(t, err)
	for range 2 * maxConnections {
		idle, err := net.Dial("tcp", address)
		must.Succeed(t, err)
		defer idle.Close()
	}
	if got := get("http://"+address+"/v1/ready/", nil); !strings.HasPrefix(got, "503") {
		t.Errorf("the probe got %s", got)
	}
}

func TestWhoMayAsk(t *testing.T) {
	ca, old, root := tlstest.Authority(t, "ca"), tlstest.Authority(t, "old"), tlstest.Authority(t, "root")
	own, roots := ca.Issue(t, "c-kafka"), x509.NewCertPool()
	roots.AddCert(ca.Cert)
	secrets := map[string]map[string]string{
		"c-0":               {"c-0.crt": own.CertPEM, "c-0.key": own.KeyPEM},
		"c-cluster-ca-cert": {"ca.crt": ca.CertPEM + root.CertPEM, "ca-old.crt": old.CertPEM, "ca.pem": root.CertPEM},
	}
	f := func(file, want string) {
		t.Helper()
		p := Pod{Dir: t.TempDir(), Name: "c-0", Cluster: "c", Data: func(_, _, name string) (map[string]string, error) { return secrets[name], nil }}
		if file != "" {
			must.Succeed(t, os.WriteFile(p.Dir+"/agent.config", []byte(file), 0o600))
		}
		secure, err := p.AgentTLS()
		if (err != nil) != (want == "") {
			t.Fatalf("%q: %v", file, err)
		} else if err != nil {
			return
		}
		a := &Agent{Broker: true}
		defer a.Close()
		address, err := a.Listen("127.0.0.1:0", secure)
		must.Succeed(t, err)
		var got []string
		try := func(name, scheme string, pair tls.Certificate) {
			c := &tls.Config{RootCAs: roots, GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }}
			if strings.HasPrefix(get(scheme+address+"/v1/broker-state/", c), "200") {
				got = append(got, name)
			}
		}
		try("plain", "http://", tls.Certificate{})
		try("anonymous", "https://", tls.Certificate{})
		for _, issuer := range []*tlstest.Pair{ca, old, root} {
			file := issuer.Issue(t, "operator").File
			pair, err := tls.LoadX509KeyPair(file, file)
			must.Succeed(t, err)
			try(issuer.Cert.Subject.CommonName, "https://", pair)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%q: got %s, want %s", file, got, want)
		}
	}
	const key, trust = keySecret + "=c-0\n", trustSecret + "=c-cluster-ca-cert\n"
	f("", "ca old")
	f(key+trust, "ca old")
	f(key, "anonymous ca old root")
	f("namespace=n", "plain")
	f(trust, "")
	f(key+trustSecret+"=empty", "")
	f(key+"tokenIssuer=x", "")
}

func TestLogLevels(t *testing.T) {
	p := Pod{Dir: t.TempDir()}
	must.Succeed(t, os.WriteFile(p.Dir+"/log4j2.properties", []byte("rootLogger.level = WARN\nlogger.a.name = kafka.log\nlogger.a.level = DEBUG\nlogger.b.level = OFF"), 0o600))
	if got := fmt.Sprint(p.LogLevels()); got != "map[kafka.log:DEBUG root:WARN] <nil>" {
		t.Error(got)
	}
}
