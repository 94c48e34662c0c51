//go:build integration

package security

import (
	"crypto/rand"
	"crypto/rsa"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/freeport"
)

// file writes lines to a new file and returns its path.
func file(t *testing.T, lines ...string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	must.Succeed(t, os.WriteFile(path, []byte(strings.Join(lines, "\n")+"\n"), 0o600))
	return path
}

func run(t *testing.T, c *exec.Cmd) string {
	t.Helper()
	out, err := c.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %v\n%s", c.Args, err, out)
	}
	return string(out)
}

// startKDC runs a KDC for the realm TEST and sets the environment for it. It returns a keytab with
// the principals alice and kafka/localhost.
func startKDC(t *testing.T) (keytab string) {
	ports, err := freeport.Find(1)
	must.Succeed(t, err)
	dir, addr := t.TempDir(), fmt.Sprint("127.0.0.1:", ports[0])
	t.Setenv("KRB5_CONFIG", file(t, "[libdefaults]", "default_realm = TEST", "udp_preference_limit = 1", "rdns = false", "dns_canonicalize_hostname = false",
		`qualify_shortname = ""`, "dns_lookup_kdc = false", "[realms]", "TEST = {", "kdc = "+addr, "}"))
	t.Setenv("KRB5_KDC_PROFILE", file(t, "[realms]", "TEST = {", "database_name = "+dir+"/db", "key_stash_file = "+dir+"/stash",
		"kdc_listen = "+addr, "kdc_tcp_listen = "+addr, "}"))
	t.Setenv("KRB5CCNAME", dir+"/tickets")
	keytab = dir + "/keytab"
	run(t, exec.Command("kdb5_util", "create", "-s", "-P", "master"))
	for _, name := range []string{"alice", "kafka/localhost"} {
		run(t, exec.Command("kadmin.local", "addprinc", "-randkey", "+requires_preauth", name))
		run(t, exec.Command("kadmin.local", "ktadd", "-k", keytab, name))
	}
	kdc := exec.CommandContext(t.Context(), "krb5kdc", "-n")
	kdc.Cancel = func() error { return kdc.Process.Signal(syscall.SIGTERM) }
	must.Succeed(t, kdc.Start())
	t.Cleanup(func() { _ = kdc.Wait() })
	wait.Until(t, "the KDC", func() bool {
		c, err := net.Dial("tcp", addr)
		return err == nil && c.Close() == nil
	})
	run(t, exec.Command("kinit", "-k", "-t", keytab, "alice"))
	return keytab
}

// startProvider runs an identity provider with the paths /keys and /token, and returns its URL. It
// issues tokens to every client whose secret is its ID followed by "-secret". Those of the client
// "late" have expired.
func startProvider(t *testing.T) string {
	private, err := rsa.GenerateKey(rand.Reader, 2048)
	must.Succeed(t, err)
	key := jose.JSONWebKey{Key: private, KeyID: "1"}
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.RS256, Key: key}, nil)
	must.Succeed(t, err)
	mux := http.NewServeMux()
	mux.HandleFunc("GET /keys", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{key.Public()}})
	})
	mux.HandleFunc("POST /token", func(w http.ResponseWriter, r *http.Request) {
		id, secret, _ := r.BasicAuth()
		issued := time.Now().Unix()
		if id == "late" {
			issued -= 7200
		}
		token, err := jwt.Signed(signer).Claims(map[string]any{"sub": id, "iss": "provider", "aud": "kafka", "iat": issued, "exp": issued + 3600}).Serialize()
		if err != nil || secret != id+"-secret" || r.FormValue("grant_type") != "client_credentials" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		fmt.Fprintf(w, `{"access_token":%q}`, token)
	})
	s := httptest.NewServer(mux)
	t.Cleanup(s.Close)
	return s.URL
}
