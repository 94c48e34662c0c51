package awstest

import (
	"cmp"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/config"
)

// Machine has STS, SSO, a container's agent and the instance's metadata service at one URL. The id
// of each key says where it came from: "instance", "container", "sso", or "ROLE<CALLER".
type Machine struct {
	URL, Home string
	t         *testing.T
}

// Secret is the secret of all keys.
const Secret = "hidden"

// No test, and no program that it starts, may ask the real metadata service. New turns the service
// on again, together with an address of its own.
func init() { os.Setenv("AWS_EC2_METADATA_DISABLED", "true") }

// New replaces the process's variables for AWS until the test ends.
func New(t *testing.T) *Machine {
	server := httptest.NewServer(http.HandlerFunc(Serve))
	t.Cleanup(server.Close)
	for _, v := range os.Environ() {
		if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, "AWS_") || slices.Contains(config.VariableNames(), name) {
			t.Setenv(name, "")
		}
	}
	m := &Machine{URL: server.URL, Home: t.TempDir(), t: t}
	t.Setenv("HOME", m.Home)
	for _, name := range []string{"EC2_METADATA_SERVICE_ENDPOINT", "ENDPOINT_URL_STS", "ENDPOINT_URL_SSO", "ENDPOINT_URL_SSO_OIDC"} {
		t.Setenv("AWS_"+name, m.URL)
	}
	return m
}

func (m *Machine) expand(text string) string {
	return strings.NewReplacer("$URL", m.URL, "$HOME", m.Home).Replace(text)
}

// Set takes words of the form NAME=VALUE, without the AWS_ in front. A word that begins with -D
// is added to KAFKA_OPTS. $URL and $HOME are replaced.
func (m *Machine) Set(variables string) {
	for word := range strings.FieldsSeq(variables) {
		if strings.HasPrefix(word, "-D") {
			m.t.Setenv("KAFKA_OPTS", os.Getenv("KAFKA_OPTS")+" "+m.expand(word))
			continue
		}
		name, value, _ := strings.Cut(word, "=")
		m.t.Setenv("AWS_"+name, m.expand(value))
	}
}

// Write replaces a file below the home directory. $URL and $HOME are replaced.
func (m *Machine) Write(name, text string) {
	m.t.Helper()
	file := filepath.Join(m.Home, name)
	err := cmp.Or(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file+".new", []byte(m.expand(text)), 0o600), os.Rename(file+".new", file))
	if err != nil {
		m.t.Fatal(err)
	}
}

// Keys returns the lines of a profile with a key.
func Keys(id string) string {
	return "aws_access_key_id = " + id + "\naws_secret_access_key = " + Secret + "\n"
}

var signer = regexp.MustCompile(`Credential=([^/]*)`)

// Signer returns the id of the key that has signed a request, or "".
func Signer(r *http.Request) string {
	if m := signer.FindStringSubmatch(r.Header.Get("Authorization")); m != nil {
		return m[1]
	}
	return ""
}

// Serve answers for all services. It refuses a role, and a path, that is named "denied".
func Serve(w http.ResponseWriter, r *http.Request) {
	const expiry = "2999-01-01T00:00:00Z"
	switch name := path.Base(r.URL.Path); {
	case r.FormValue("RoleArn") == "denied", name == "denied":
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprint(w, "<ErrorResponse><Error><Code>AccessDenied</Code></Error></ErrorResponse>")
	case r.Method == "POST":
		id := r.FormValue("RoleArn") + r.FormValue("ExternalId") + r.FormValue("DurationSeconds") + "&lt;" + cmp.Or(r.FormValue("WebIdentityToken"), strings.ReplaceAll(Signer(r), "<", "&lt;"))
		fmt.Fprintf(w, "<%sResponse><%[1]sResult><Credentials><AccessKeyId>%s</AccessKeyId><SecretAccessKey>%s</SecretAccessKey>"+
			"<SessionToken>token</SessionToken><Expiration>%s</Expiration></Credentials></%[1]sResult></%[1]sResponse>", r.FormValue("Action"), id, Secret, expiry)
	case name == "token", name == "security-credentials":
		w.Header().Set("X-Aws-Ec2-Metadata-Token-Ttl-Seconds", "60")
		fmt.Fprint(w, "instance")
	case name == "credentials":
		fmt.Fprintf(w, `{"roleCredentials": {"accessKeyId": "sso", "secretAccessKey": %q, "expiration": 4000000000000}}`, Secret)
	default:
		fmt.Fprintf(w, `{"Code": "Success", "AccessKeyId": %q, "SecretAccessKey": %q, "Expiration": %q}`, name+r.Header.Get("Authorization"), Secret, expiry)
	}
}
