package kubernetes

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"testing"
	"time"
)

type testCertificate struct {
	*x509.Certificate
	key ed25519.PrivateKey
}

// issue returns a certificate for the nodes, or an authority if there is no parent.
func issue(t *testing.T, parent *testCertificate, left time.Duration) *testCertificate {
	public, key, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "node"}, DNSNames: []string{"*.k-nodes.n.svc.cluster.local"},
		NotBefore: time.Now().Add(-48 * time.Hour), NotAfter: time.Now().Add(left)}
	if parent == nil {
		template.Subject.CommonName, template.IsCA, template.BasicConstraintsValid = "authority", true, true
		parent = &testCertificate{template, key}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent.Certificate, public, parent.key)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return &testCertificate{cert, key}
}

// setSecret fills tls.secret. Pods present the certificate once they have restarted.
func (w *world) setSecret(cert *testCertificate, authorities ...*testCertificate) {
	text := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	key, _ := x509.MarshalPKCS8PrivateKey(cert.key)
	w.secret, w.secretCertificate = map[string]string{"tls.crt": text("CERTIFICATE", cert.Raw), "tls.key": text("PRIVATE KEY", key)}, cert.Certificate
	for _, a := range authorities {
		w.secret["ca.crt"] += text("CERTIFICATE", a.Raw)
	}
}

func TestCertificates(t *testing.T) {
	ours, other := issue(t, nil, time.Hour), issue(t, nil, time.Hour)
	valid, renewed, expired, foreign := issue(t, ours, time.Hour), issue(t, ours, time.Hour), issue(t, ours, -time.Hour), issue(t, other, time.Hour)
	start := func(inPods *testCertificate) *world {
		w := newWorld(t, 3)
		w.release.TLS, w.state[minISRKey] = true, "2"
		w.addTopic("orders", 2, 0, 1, 2)
		for _, p := range w.pods {
			w.certificates[p.Metadata.Name] = inPods.Certificate
		}
		w.setSecret(renewed, ours)
		return w
	}
	const oneByOne = "restart k-2; leaders 2; restart k-1; leaders 1; restart k-0; leaders 0"
	const together = "restart k-2; restart k-1; restart k-0; leaders 2; leaders 1; leaders 0"

	start(renewed).job("finish", "", "")
	start(valid).job("finish", "", oneByOne) // although the chart has not noticed the change
	w := start(expired)
	w.noConnection, w.onRestart = errors.New("expired"), func() { w.noConnection = nil }
	w.job("finish", "", together)

	w = start(expired)
	w.setSecret(expired, ours)
	w.job("finish", "correct the secret", "")
	w.setSecret(foreign, other)
	delete(w.certificates, "k-1")
	w.job("finish", "not all pods answer", "")
	w.goal.Restart = allAtOnce
	w.outdate()
	w.job("finish", "", together)

	w = start(valid)
	w.outdate()
	w.noConnection = errors.New("no route")
	w.job("finish", "no route", "")
	clear(w.certificates)
	w.job("finish", "no route", "")

	// Both ways to a new authority that the refusal names.
	w = start(valid)
	w.setSecret(foreign, other)
	w.noConnection = errors.New("unknown authority")
	w.job("finish", "in the three steps", "")
	w.noConnection = nil
	for _, step := range [][]*testCertificate{{valid, ours, other}, {foreign, ours, other}, {foreign, other}} {
		w.setSecret(step[0], step[1:]...)
		w.outdate()
		w.job("finish", "", oneByOne)
	}
	w.setSecret(valid, ours)
	w.noConnection, w.onRestart = errors.New("unknown authority"), func() { w.noConnection = nil }
	w.job("finish", "upgrade.restart=allAtOnce", "")
	w.goal.Restart = allAtOnce
	w.job("finish", "", together)
}

func TestPresented(t *testing.T) {
	w := newWorld(t, 1)
	if chain, err := presented(t.Context(), w.server.Listener.Addr().String()); err != nil || !chain[0].Equal(w.server.Certificate()) {
		t.Errorf("got %v, %v", chain, err)
	}
}
