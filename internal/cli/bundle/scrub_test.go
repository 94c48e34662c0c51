package bundle

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/config"
)

func TestScrub(t *testing.T) {
	p, err := config.ParseProperties([]byte(`ssl.key.password=kafka
highwater.http.users=ops:one/two"three
highwater.telemetry.otlp.headers=Authorization=Bearer%20abc123
listener.name.a.plain.sasl.jaas.config=Module required username="admin" password="a\\"b" user_bob=builder;
plugin.threads=8`))
	if err != nil {
		t.Fatal(err)
	}
	var s scrubber
	s.learnProperties(p)
	f := func(in, want string) {
		t.Helper()
		if got := s.scrub(in + "\n"); got != strings.ReplaceAll(want, "#", config.Hidden)+"\n" {
			t.Errorf("%s became %swant %s", in, got, want)
		}
	}
	f(`kafka kafka_server admin 8 a"b builder abc123`, `# kafka_server admin 8 # # #`)
	f(`xone/two"three one/two\"three one%2Ftwo%22three`, `x# # #`)
	f(`Password = "x y" a.secret.key=x user_al='x y' next=1`, `Password = # a.secret.key=# user_al=# next=1`)
	f(`{"access_token": "x", "error":"password=\"x y\" z"}`, `{"access_token": #, "error":"password=# z"}`)
	f(`sasl.jaas.config=a.LoginModule required pin=1;`, `sasl.jaas.config=#`)
	f(`Credential(salt=[1, 2], storedKey=[3, 4])`, `Credential(salt=#, storedKey=#)`)
	f(`Get "https://u:p@s/s@127.0.0.1/a?k=v": refused`, `Get "https://#@127.0.0.1/a?#": refused`)
	f(`Authorization=Basic dXNlcjpwYXNz and eyJhbGci.eyJzdWIi.c2ln`, `Authorization=# # and #`)
	f("-----BEGIN PRIVATE KEY-----\n"+strings.Repeat("Ab+/", 16)+"\nAb==\n-----END PRIVATE KEY-----\nword", "-----BEGIN PRIVATE KEY-----\n#\n#\n-----END PRIVATE KEY-----\nword")
	f(`-----BEGIN PRIVATE KEY-----\nAb==`, `-----BEGIN PRIVATE KEY-----#`)
	const harmless = `requests{request="CreateDelegationToken"} key=a.b ssl.keystore.location=/a listeners=SSL://127.0.0.1:9092`
	f(harmless, harmless)
}
