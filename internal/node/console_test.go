package node_test

import (
	"bufio"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"go.uber.org/goleak"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/node"
	"github.com/highwater/highwater/internal/security/tlsconf/tlstest"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// consoleUser calls a node's console as its pages do. The map has its headers.
type consoleUser struct {
	t      *testing.T
	node   *node.Node
	header map[string]string
	tls    *tls.Config // nil for plain HTTP
}

func newConsoleUser(t *testing.T, n *node.Node, headers ...string) *consoleUser {
	u := &consoleUser{t: t, node: n, header: map[string]string{"Highwater-Console": "none"}}
	for i := 0; i < len(headers); i += 2 {
		u.header[headers[i]] = headers[i+1]
	}
	return u
}

// newConsoleOwner returns a user who has logged in with the node's token.
func newConsoleOwner(t *testing.T, n *node.Node, headers ...string) *consoleUser {
	t.Helper()
	u := newConsoleUser(t, n, headers...)
	wait.Equal(t, "200", func() string { return u.login(map[string]string{"token": consoleToken(t, n)})[:3] })
	return u
}

func consoleToken(t *testing.T, n *node.Node) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(n.Config().MetadataLogDir, "highwater-console-token"))
	noError(t, err)
	return strings.TrimSpace(string(text))
}

func (u *consoleUser) send(path, body string) *http.Response {
	u.t.Helper()
	method := map[bool]string{true: http.MethodGet, false: http.MethodPost}[body == ""]
	req, _ := http.NewRequestWithContext(u.t.Context(), method, "http://"+u.node.HTTPAddr()+path, strings.NewReader(body))
	for name, value := range u.header {
		if value != "" {
			req.Header.Set(name, value)
		}
	}
	req.Host = u.header["Host"]
	if u.tls != nil {
		req.URL.Scheme = "https"
	}
	resp, err := (&http.Transport{DisableKeepAlives: true, TLSClientConfig: u.tls}).RoundTrip(req)
	if err != nil {
		u.t.Fatal(err)
	}
	return resp
}

// call returns the status and the first line of the answer.
func (u *consoleUser) call(path, body string) string {
	u.t.Helper()
	resp := u.send("/console/api/"+path, body)
	defer resp.Body.Close()
	line, _ := bufio.NewReader(resp.Body).ReadString('\n')
	return fmt.Sprint(resp.StatusCode, " ", line)
}

// expect waits for an answer with this part.
func (u *consoleUser) expect(path, body, want string) {
	u.t.Helper()
	wait.Equal(u.t, want, func() string {
		if got := u.call(path, body); !strings.Contains(got, want) {
			return got
		}
		return want
	})
}

func (u *consoleUser) login(form map[string]string) string {
	body, _ := json.Marshal(form)
	got := u.call("login", string(body))
	var session struct{ Token string }
	if json.Unmarshal([]byte(got[4:]), &session) == nil {
		u.header["Highwater-Console"] = session.Token
	}
	return got
}

// startWithRecord starts a node whose topic t has one record.
func startWithRecord(t *testing.T, more ...string) (*node.Node, *kadm.Client) {
	n := start(t, format(t, append(more, withHTTP)...))
	t.Cleanup(func() { stop(t, n) })
	cl := client(t, n)
	createOn(t, cl, 1)
	if err := cl.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte("precious")}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	return n, kadm.NewClient(cl)
}

const (
	readRecords   = "watch/messages?topic=t"
	searchRecords = "watch/search?topic=t&by=text&text=prec"
	deleteTopic   = `{"action":"delete-topic","topic":"t"}`
)

func TestConsoleOnlyServesItsOwnPages(t *testing.T) {
	t.Parallel()
	n, _ := startWithRecord(t, "highwater.console.hosts=https://console.test:8443/kafka")
	u := newConsoleOwner(t, n)
	f := func(want string, headers ...string) {
		t.Helper()
		newConsoleUser(t, n, append([]string{"Highwater-Console", u.header["Highwater-Console"]}, headers...)...).expect(readRecords, "", want)
	}
	f("precious")
	f("precious", "Host", "Console.test:443", "X-Forwarded-For", "192.0.2.1")
	f("403 the console doesn't know the host name", "Host", "other.test")
	f("403 only the console's own pages", "Highwater-Console", "")
	f("403 only the console's own pages", "Sec-Fetch-Site", "same-site")
	u.expect("do", deleteTopic, "403 this console only reads")
	u.expect("do", `{"action":"lab","lab":"kill","node":1}`, "403 this console only reads")
	u.expect("ask", `{"action":"set-setting"}`, "403 this console only reads")
	u.expect("do", `{"action":"reset-offsets"}`, "403 this console only reads")
	u.expect("watch/lab", "", "404")
	u.expect(readRecords+"&offset=-1", "", "400 offset must be a number")
	u.expect(readRecords+"&partition=1", "", "has no partition 1")
	u.expect("watch/messages?topic=missing", "", "there is no topic missing")
	if got := u.call("watch/cluster", ""); strings.Contains(got, "missing") {
		t.Errorf("looking at a topic has created it: %s", got)
	}
}

// A stream leaves nothing behind, so a closed console costs nothing.
func TestConsoleStreamsEnd(t *testing.T) {
	n, admin := startWithRecord(t)
	// This opens the connection on which the node forwards reads for all clients.
	if _, err := admin.ListPartitionReassignments(t.Context(), kadm.TopicsSet{"t": {0: {}}}); err != nil {
		t.Fatal(err)
	}
	admin.Close()
	u := newConsoleOwner(t, n)
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	for _, view := range []string{"cluster?topic=t&written", "messages?topic=t", "search?topic=t&by=key&text=k", "groups", "transactions", "mirrors", "security"} {
		u.expect("watch/"+view, "", `200 data: {"data":`)
	}
}

func TestConsoleKeepsRecordsFromMonitoring(t *testing.T) {
	t.Parallel()
	n, _ := startWithRecord(t, "highwater.http.users=scraper:secret", "highwater.console.access=write")
	newConsoleUser(t, n).expect("watch/cluster", "", "401")
	u := newConsoleUser(t, n, "Authorization", "Basic c2NyYXBlcjpzZWNyZXQ=")
	u.expect("watch/cluster", "", `"name":"t"`)
	u.expect(readRecords, "", "428 Listener PLAINTEXT has no logins")
	u.expect(searchRecords, "", "428 Listener PLAINTEXT has no logins")
	u.expect("do", deleteTopic, "428 Listener PLAINTEXT has no logins")
	if got := newConsoleUser(t, n).login(map[string]string{"token": consoleToken(t, n)}); !strings.HasPrefix(got, "401") {
		t.Errorf("the token without the listener's password: %s", got)
	}
	newConsoleOwner(t, n, "Authorization", scraperPassword).expect(readRecords, "", "precious")
}

func TestConsoleCanBeOff(t *testing.T) {
	t.Parallel()
	for setting, want := range map[string]string{"highwater.console.access=none": "404", "highwater.http.open=true": "403"} {
		n, _ := startWithRecord(t, setting)
		newConsoleUser(t, n).expect(readRecords, "", want)
	}
}

func TestConsoleListenerMustExist(t *testing.T) {
	t.Parallel()
	for name, mistakes := range map[string]int{"plaintext": 0, "CONTROLLER": 1, "MISSING": 1} {
		r := config.Explain("", config.NewProperties(configure(t, t.TempDir(), "highwater.console.listener.name="+name).StaticMap()))
		node.Check(r, osfs.New(""), nil)
		if got := fmt.Sprint(r.Findings); strings.Count(got, "{error highwater.console.listener.name") != mistakes {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestConsoleJudgesChanges(t *testing.T) {
	t.Parallel()
	n, _ := startWithRecord(t, "highwater.console.access=write")
	newConsoleUser(t, n).expect("do", deleteTopic, "428")
	u := newConsoleOwner(t, n)
	const move = `{"action":"reassign","topic":"t","replicas":[9]`
	u.expect("ask", move+"}", `"safe":false`)
	u.expect("do", move+"}", "409 it is not safe")
	u.expect("do", move+`,"force":true}`, "422")
	u.expect("do", `{"action":"lab","lab":"kill","node":1}`, "400 unknown action")
	u.expect("do", deleteTopic, "200")
}

// securedConsole has a listener without logins, on which everybody is a superuser, and one for
// users.
func securedConsole(t *testing.T, protocol string, more ...string) []string {
	ports, err := freeport.Find(1)
	if err != nil {
		t.Fatal(err)
	}
	controller := fmt.Sprint("127.0.0.1:", ports[0])
	return append(more, "listeners=PLAINTEXT://127.0.0.1:0,USERS://127.0.0.1:0,CONTROLLER://"+controller, "controller.quorum.voters=1@"+controller,
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,USERS:"+protocol, "highwater.console.access=write",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS;User:CN=broker")
}

func allow(t *testing.T, admin *kadm.Client, b *kadm.ACLBuilder) {
	t.Helper()
	if r, err := admin.CreateACLs(t.Context(), b.Topics("t").ResourcePatternType(kadm.ACLPatternLiteral)); err != nil || r[0].Err != nil {
		t.Fatal(r, err)
	}
}

func TestConsoleLogin(t *testing.T) {
	t.Parallel()
	n, admin := startWithRecord(t, securedConsole(t, "SASL_PLAINTEXT", "sasl.enabled.mechanisms=SCRAM-SHA-256", "highwater.http.users=scraper:secret",
		"listener.name.users.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;")...)
	setPassword := func(password string) {
		if _, err := admin.AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{{User: "reader", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: password}}); err != nil {
			t.Fatal(err)
		}
	}
	setPassword("secret")
	newConsoleUser(t, n, "Authorization", "Basic c2NyYXBlcjpzZWNyZXQ=").expect(readRecords, "", "428 log in first")
	u := newConsoleUser(t, n)
	login := func(password, want string) {
		t.Helper()
		wait.Equal(t, want, func() string {
			return u.login(map[string]string{"mechanism": "SCRAM-SHA-256", "user": "reader", "password": password})[:3]
		})
	}
	login("wrong", "403")
	login("secret", "200")
	u.expect("watch/cluster", "", `"topics":[]`)
	u.expect(readRecords, "", "uthoriz")
	allow(t, admin, kadm.NewACLs().Allow("User:reader").Operations(kadm.OpDescribe))
	u.expect(searchRecords, "", "The user needs Read")
	u.expect("watch/clients?topic=t", "", "needs Describe on the cluster")
	u.expect("watch/promotion", "", "needs Alter on the cluster")
	allow(t, admin, kadm.NewACLs().Allow("User:reader").Operations(kadm.OpRead))
	u.expect(readRecords, "", "precious")
	u.expect("do", deleteTopic, "403")

	stream := u.send("/console/api/"+readRecords, "")
	defer stream.Body.Close()
	u.expect("logout", "{}", "200")
	if _, err := io.Copy(io.Discard, stream.Body); err != nil { // the logout ends it
		t.Error(err)
	}
	u.expect(readRecords, "", "428")

	password := "secret"
	for _, call := range [][2]string{
		{readRecords}, {"watch/cluster"}, {"watch/groups"}, {"watch/transactions"}, {"watch/mirrors"}, {"watch/security"}, {"do", deleteTopic},
	} {
		login(password, "200")
		password += "+"
		setPassword(password)
		u.expect(call[0], call[1], "428")
	}
}

func TestConsoleLoginWithCertificate(t *testing.T) {
	t.Parallel()
	ca := tlstest.Authority(t, "ca")
	n, admin := startWithRecord(t, securedConsole(t, "SSL", "ssl.keystore.location="+ca.Issue(t, "broker").File, "ssl.truststore.location="+ca.File, "ssl.client.auth=required")...)
	u := newConsoleUser(t, n)
	f := func(pem, want string) {
		t.Helper()
		if got := u.login(map[string]string{"pem": pem}); !strings.HasPrefix(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	reader, stranger := ca.Issue(t, "reader"), tlstest.Authority(t, "other").Issue(t, "broker")
	f("", "400") // never the node's own certificate
	f(reader.CertPEM, "400")
	f(stranger.KeyPEM+stranger.CertPEM, "403")
	f(reader.KeyPEM+reader.CertPEM, "200")
	u.expect(readRecords, "", "uthoriz")
	allow(t, admin, kadm.NewACLs().Allow("User:CN=reader").Operations(kadm.OpRead))
	u.expect(readRecords, "", "precious")
}
