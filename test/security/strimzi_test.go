//go:build integration

package security

import (
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/test/peer"
)

var recordOAuth = flag.Bool("record-oauth", false, "ask Strimzi's library in the real Kafka again for the verdicts in testdata")

// TestStrimziOAuth compares who logs in, and under which name, with the verdicts of the library.
func TestStrimziOAuth(t *testing.T) {
	i := startIssuer(t)
	f := func(path string, cases []oauthCase, env ...string) {
		if *recordOAuth {
			jars, err := exec.Command("../peer/install", "4.4.0/oauth").Output()
			must.Succeed(t, err)
			verdicts := i.verdicts(peer.Kafka, cases, append(env, "KAFKA_CLASSPATH="+strings.TrimSpace(string(jars))+"/*"))
			must.Succeed(t, os.WriteFile(path, []byte(strings.Join(verdicts, "\n")+"\n"), 0o644))
		}
		recorded, err := os.ReadFile(path)
		must.Succeed(t, err)
		got, want := i.verdicts(peer.Highwater, cases, env), strings.Split(strings.TrimSpace(string(recorded)), "\n")
		if len(got) != len(want) {
			t.Fatalf("%s has other cases; run make security", path)
		}
		var listener string
		for n := range got {
			if !strings.HasPrefix(got[n], "\t") {
				listener = got[n]
			}
			if got[n] != want[n] {
				t.Errorf("%s\n got %s\nwant %s", listener, got[n], want[n])
			}
		}
	}
	f("testdata/strimzi-options.txt", oauthCases())
	f("testdata/strimzi-environment.txt", []oauthCase{{options: byKeys + "; username.claim=sub; username.prefix=entry-", logins: audiences}},
		"OAUTH_USERNAME_CLAIM=name", "oauth.username.claim=iss", "OAUTH_USERNAME_PREFIX=variable-", "KAFKA_OPTS=-Doauth.username.prefix=property-",
		"oauth.client.id=kafka", "JAVA_TOOL_OPTIONS=-Doauth.check.audience=true -Doauth.username.prefix=earlier-")
}

// verdicts runs one node with a listener for each case. It returns a line for each listener and
// for each login.
func (i *issuer) verdicts(software peer.Software, cases []oauthCase, env []string) (lines []string) {
	var ports []int
	for len(ports) < len(cases)+2 {
		more, err := freeport.Find(32) // it limits the ports of one call
		must.Succeed(i.T, err)
		ports = append(ports, more...)
	}
	e := peer.Existing{Software: software, ID: 1, Home: i.TempDir(), Broker: ports[0], Controller: ports[1], Env: env}
	listeners, protocols := fmt.Sprintf("listeners=PLAINTEXT://127.0.0.1:%d,CONTROLLER://127.0.0.1:%d", ports[0], ports[1]), "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT"
	properties := []string{"process.roles=broker,controller", "node.id=1", "log.dirs=" + e.Home + "/data", fmt.Sprint("controller.quorum.voters=1@127.0.0.1:", ports[1]),
		"controller.listener.names=CONTROLLER", "num.network.threads=1", "connection.failed.authentication.delay.ms=0", "delegation.token.secret.key=secret"}
	address := func(n int) string { return fmt.Sprint("127.0.0.1:", ports[n+2]) }
	for n, c := range cases {
		listeners, protocols = fmt.Sprintf("%s,L%d://%s", listeners, n, address(n)), fmt.Sprintf("%s,L%d:SASL_PLAINTEXT", protocols, n)
		for _, line := range c.properties(n) {
			properties = append(properties, fmt.Sprintf("listener.name.l%d.%s", n, i.places.Replace(line)))
		}
	}
	node := peer.Open(i.T, e)
	must.Succeed(i.T, os.Rename(file(i.T, append(properties, listeners, protocols)...), node.Config()))
	run(i.T, peer.Tool(peer.Highwater, "storage", "format", "-t", peer.DefaultClusterID, "-c", node.Config()))
	_, err := node.Start()
	must.Succeed(i.T, err)
	signed := map[string]string{}
	tokens := strings.NewReplacer("{TOKEN}", i.token(""), "{EXPIRED}", i.token(`"exp":1`), "/", "\x00")
	for n, c := range cases {
		wait.Until(i.T, "the listener", func() bool { return peer.Answers(address(n)) })
		lines = append(lines, fmt.Sprintf("%s, principal builder %t: %s", c.mechanism(), c.builder, c.options))
		for _, login := range c.logins {
			message := "\x00" + tokens.Replace(login)
			if !c.plain {
				if signed[login] == "" {
					signed[login] = i.token(login)
				}
				message = "n,,\x01auth=Bearer " + signed[login] + "\x01\x01"
			}
			lines = append(lines, "\t"+login+"\t"+logIn(i.T, address(n), c.mechanism(), message))
		}
	}
	must.Succeed(i.T, node.Kill())
	return lines
}

func (c oauthCase) mechanism() string {
	if c.plain {
		return "PLAIN"
	}
	return "OAUTHBEARER"
}

func (c oauthCase) properties(id int) []string {
	const library = "io.strimzi.kafka.oauth.server."
	entry, handler := oauthModule+`unsecuredLoginStringClaim_sub="unused"`, "JaasServerOauthValidatorCallbackHandler"
	if c.plain {
		entry, handler = plainModule+`user_listed="listed"`, "plain.JaasServerOauthOverPlainValidatorCallbackHandler"
	}
	// Without an ID, the library shares a validator between listeners with similar options.
	for option := range strings.SplitSeq(fmt.Sprint(c.options, "; config.id=", id), "; ") {
		name, value, _ := strings.Cut(option, "=")
		entry += strings.ReplaceAll(fmt.Sprintf(" oauth.%s=%q", name, value), `\`, `\\`)
	}
	prefix := strings.ToLower(c.mechanism()) + "."
	lines := []string{"sasl.enabled.mechanisms=" + c.mechanism(), prefix + entry + ";", prefix + "sasl.server.callback.handler.class=" + library + handler}
	if c.builder {
		lines = append(lines, "principal.builder.class="+library+"OAuthKafkaPrincipalBuilder")
	}
	return lines
}

// logIn returns the quoted principal of a login, or "refused".
func logIn(t *testing.T, address, mechanism, message string) string {
	conn, err := net.Dial("tcp", address)
	must.Succeed(t, err)
	defer conn.Close()
	must.Succeed(t, conn.SetDeadline(time.Now().Add(time.Minute)))
	ask := func(req kmsg.Request) kmsg.Response {
		req.SetVersion(1)
		_, err := conn.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("test")).AppendRequest(nil, req, 1))
		var size int32
		must.Succeed(t, errors.Join(err, binary.Read(conn, binary.BigEndian, &size)))
		frame, resp := make([]byte, size), req.ResponseKind()
		_, err = io.ReadFull(conn, frame)
		must.Succeed(t, errors.Join(err, resp.ReadFrom(frame[4:])))
		return resp
	}
	ask(&kmsg.SASLHandshakeRequest{Mechanism: mechanism})
	if r := ask(&kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte(message)}).(*kmsg.SASLAuthenticateResponse); r.ErrorCode != 0 || len(r.SASLAuthBytes) > 0 {
		return "refused"
	}
	// The refusal of this request names the client, and stores nothing.
	r := ask(&kmsg.CreateDelegationTokenRequest{Renewers: []kmsg.CreateDelegationTokenRequestRenewer{{PrincipalType: "Nobody"}}}).(*kmsg.CreateDelegationTokenResponse)
	return strconv.Quote(r.PrincipalType + ":" + r.PrincipalName)
}
