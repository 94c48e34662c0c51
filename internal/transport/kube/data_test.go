package kube

import (
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestData(t *testing.T) {
	statuses := make(chan int, attempts)
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case status := <-statuses:
			w.WriteHeader(status)
		default:
			fmt.Fprintf(w, `{"data": {"%s %s": "aGk="}}`, r.Header.Get("Authorization"), r.URL.Path)
		}
	}))
	defer server.Close()
	host, port, _ := net.SplitHostPort(server.Listener.Addr().String())
	env := map[string]string{"KUBERNETES_SERVICE_HOST": host, "KUBERNETES_SERVICE_PORT": port}
	a := Account{Getenv: func(name string) string { return env[name] }, Dir: t.TempDir()}
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(a.Dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("ca.crt", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	write("token", "sesame\n")
	write("namespace", "own\n")
	f := func(kind, namespace, want string, before ...int) {
		t.Helper()
		for _, status := range before {
			statuses <- status
		}
		if got := fmt.Sprint(a.Data(kind, namespace, "x")); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	f("Secret", "", "[Bearer sesame /api/v1/namespaces/own/secrets/x:hi]")
	f("ConfigMap", "ns", "/api/v1/namespaces/ns/configmaps/x:aGk=]")
	f("Secret", "", ":hi]", 503, 429)
	f("Secret", "", "502", 500, 500, 500, 500, 500, 500, 502)
	f("Secret", "", "403", 403)
	f("Secret", "", "not found", 404)
	write("ca.crt", "")
	f("Secret", "", "unknown authority")
	clear(env)
	f("Secret", "", "not a pod")
}
