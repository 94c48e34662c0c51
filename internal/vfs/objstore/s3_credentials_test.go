package objstore

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestChain(t *testing.T) {
	const expiry = "2999-01-01T00:00:00Z"
	fake := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch name := r.URL.Path[strings.LastIndex(r.URL.Path, "/")+1:]; {
		case r.Method == "POST":
			fmt.Fprint(w, `<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><AssumeRoleWithWebIdentityResult><Credentials>`,
				`<AccessKeyId>web</AccessKeyId><SecretAccessKey>s</SecretAccessKey><Expiration>`, expiry, `</Expiration>`,
				`</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`)
		case name == "token" || name == "":
			fmt.Fprint(w, "instance")
		default:
			fmt.Fprintf(w, `{"Code": "Success", "AccessKeyId": %q, "SecretAccessKey": "s", "Expiration": %q}`, name, expiry)
		}
	}))
	defer fake.Close()
	// Nothing of this machine's own is read, and no other address is dialled.
	for _, v := range os.Environ() {
		if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", fake.URL)
	onlyFake := &http.Transport{DialContext: func(_ context.Context, network, address string) (net.Conn, error) {
		if address != fake.Listener.Addr().String() {
			return nil, errors.New("not the fake")
		}
		return net.Dial(network, address)
	}}
	f := func(variable, value, want string) {
		t.Helper()
		t.Setenv(variable, value)
		c := Chain("test", DefaultChain...).(*chain)
		c.client.Transport = onlyFake
		if v, err := c.RetrieveWithCredContext(nil); v.AccessKeyID != want || (err == nil) != (want != "") {
			t.Errorf("with %s: got %q, %v; want %q", variable, v.AccessKeyID, err, want)
		}
	}
	must(t, os.WriteFile(home+"/file", []byte("[default]\naws_access_key_id=profile\naws_secret_access_key=s\n"), 0o600))
	f("AWS_ENDPOINT_URL_STS", fake.URL, "instance")
	f("AWS_EC2_METADATA_DISABLED", "true", "")
	f("AWS_CONTAINER_CREDENTIALS_FULL_URI", fake.URL+"/container", "container")
	f("AWS_SHARED_CREDENTIALS_FILE", home+"/file", "profile")
	f("AWS_WEB_IDENTITY_TOKEN_FILE", home+"/file", "web")
	f("AWS_ACCESS_KEY_ID", "environment", "web")
	f("AWS_SECRET_ACCESS_KEY", "s", "environment")
}

func TestReloadedKeepsTheLastKey(t *testing.T) {
	var id string
	c := Reloaded(func() (AccessKey, error) {
		if id == "" {
			return AccessKey{}, os.ErrNotExist
		}
		return AccessKey{ID: id}, nil
	}, 0)
	for _, step := range [][2]string{{"", ""}, {"a", "a"}, {"", "a"}, {"b", "b"}} {
		id = step[0]
		if v, err := c.RetrieveWithCredContext(nil); v.AccessKeyID != step[1] || (err == nil) != (step[1] != "") || !c.IsExpired() {
			t.Errorf("%q: got %q, %v", step, v.AccessKeyID, err)
		}
	}
}

// inMemory answers requests without a connection.
type inMemory http.HandlerFunc

func (h inMemory) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	h(w, r)
	return w.Result(), nil
}

func TestChainKeepsAKeyUntilItExpires(t *testing.T) {
	for _, name := range []string{"WEB_IDENTITY_TOKEN_FILE", "CONTAINER_CREDENTIALS_RELATIVE_URI", "CONTAINER_AUTHORIZATION_TOKEN", "CONTAINER_AUTHORIZATION_TOKEN_FILE"} {
		t.Setenv("AWS_"+name, "")
	}
	t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", "http://127.0.0.1:1")
	synctest.Test(t, func(t *testing.T) {
		c := Chain("test", Container).(*chain)
		f := func(after time.Duration, offered, want string) {
			t.Helper()
			c.client.Transport = inMemory(func(w http.ResponseWriter, _ *http.Request) {
				if offered == "" {
					w.WriteHeader(http.StatusServiceUnavailable)
				}
				fmt.Fprintf(w, `{"AccessKeyId": %q, "SecretAccessKey": "s", "Expiration": %q}`, offered, time.Now().Add(time.Hour).Format(time.RFC3339))
			})
			<-time.After(after)
			due := c.IsExpired()
			if v, err := c.RetrieveWithCredContext(nil); !due || v.AccessKeyID != want || (err != nil) != (want == "") || c.IsExpired() != (want == "") {
				t.Errorf("after %v: due %t, got %q, %v; want %q", after, due, v.AccessKeyID, err, want)
			}
		}
		f(0, "a", "a")
		f(50*time.Minute, "", "a")
		f(time.Minute, "b", "b")
		f(61*time.Minute, "", "")
	})
}

func TestAuthoritiesApplyToSTS(t *testing.T) {
	sts := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><AssumeRoleWithWebIdentityResult>`,
			`<Credentials><AccessKeyId>web</AccessKeyId><SecretAccessKey>s</SecretAccessKey></Credentials>`,
			`</AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`)
	}))
	defer sts.Close()
	token := t.TempDir() + "/token"
	must(t, os.WriteFile(token, []byte("token"), 0o600))
	t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", token)
	t.Setenv("AWS_ENDPOINT_URL_STS", sts.URL)
	endpoint, err := url.Parse(sts.URL)
	must(t, err)
	retrieve := func(authorities ...*x509.Certificate) error {
		c := Chain("test", WebIdentity)
		_, err := NewS3(S3Options{Bucket: "bucket", Region: "test", Endpoint: endpoint, PartSize: 5 << 20, Credentials: c, Authorities: authorities})
		must(t, err)
		_, err = c.RetrieveWithCredContext(nil)
		return err
	}
	must(t, retrieve(sts.Certificate()))
	if err := retrieve(); err == nil || !strings.Contains(err.Error(), "certificate") {
		t.Errorf("without the authority: %v", err)
	}
}
