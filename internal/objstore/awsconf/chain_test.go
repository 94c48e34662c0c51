package awsconf

import (
	"crypto/sha1"
	"crypto/x509"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/highwater/highwater/internal/objstore/awsconf/awstest"
)

var keys = awstest.Keys

// expect wants the id of a key, or a part of an error after "!".
func expect(t *testing.T, c *Chain, want string) {
	t.Helper()
	key, err := c.Load(t.Context(), nil)
	cause, wantError := strings.CutPrefix(want, "!")
	if (wantError && (err == nil || !strings.Contains(err.Error(), cause))) || (!wantError && (err != nil || key.ID != want || key.Secret != awstest.Secret)) {
		t.Errorf("got %q, %v; want %s", key.ID, err, want)
	}
	if text := fmt.Sprint(key.Origin, err); strings.Contains(text, awstest.Secret) {
		t.Errorf("the secret is in: %s", text)
	}
}

func newChain() *Chain { return NewChain("test", DefaultSources...) }

// check runs one case on a machine that has an instance role.
func check(t *testing.T, variables, config, credentials, want string) {
	t.Helper()
	t.Run("", func(t *testing.T) {
		t.Helper()
		m := awstest.New(t)
		m.Write(".aws/config", config)
		m.Write(".aws/credentials", credentials)
		m.Write("token", "pod\n")
		m.Write("a b/keys", `echo "{\"Version\": 1, \"AccessKeyId\": \"process$1\", \"SecretAccessKey\": \"hidden\"}"`)
		m.Write(fmt.Sprintf(".aws/sso/cache/%x.json", sha1.Sum([]byte("work"))), `{"accessToken": "hidden", "expiresAt": "2999-01-01T00:00:00Z"}`)
		m.Write(fmt.Sprintf(".aws/sso/cache/%x.json", sha1.Sum([]byte("old"))), `{"accessToken": "hidden", "expiresAt": "2001-01-01T00:00:00Z"}`)
		m.Set(variables)
		expect(t, newChain(), want)
	})
}

const (
	withKeys      = "ACCESS_KEY_ID=environment SECRET_ACCESS_KEY=hidden "
	withPod       = "WEB_IDENTITY_TOKEN_FILE=$HOME/token ROLE_ARN=web "
	withContainer = "CONTAINER_CREDENTIALS_FULL_URI=$URL/container "
)

func TestOrderOfSources(t *testing.T) {
	profile := "[default]\n" + keys("profile")
	check(t, "", "", "", "instance")
	check(t, "", "[default]\nregion = a\n", "", "instance")
	check(t, "PROFILE=default", "[default]\nregion = a\n", "", "instance")
	check(t, "EC2_METADATA_DISABLED=true", "", "", "!AWS_EC2_METADATA_DISABLED")
	check(t, withContainer, "", "", "container")
	check(t, withContainer+"CONTAINER_AUTHORIZATION_TOKEN_FILE=$HOME/token", "", "", "containerpod")
	check(t, withContainer, "", profile, "profile")
	check(t, withContainer+withPod, "", profile, "web<pod")
	check(t, withPod+"ROLE_ARN=", "", "", "<pod")
	check(t, withPod+"PROFILE=b", "[profile b]\nregion = a\n", "", "web<pod")
	check(t, withPod+"PROFILE=b", "[profile b]\nrole_arn = r\nsource_profile = default\n", profile, "r<profile")
	check(t, withPod+"PROFILE=b", "[profile b]\nrole_arn = r\nweb_identity_token_file = $HOME/token\n", "", "web<pod")
	check(t, withPod+"PROFILE=b ROLE_ARN=", "[profile b]\nrole_arn = r\nweb_identity_token_file = $HOME/token\n", "", "r<pod")
	check(t, withContainer+withPod+withKeys, "", profile, "environment")
	check(t, "ACCESS_KEY=environment SECRET_KEY=hidden", "broken", "", "environment")
}

func TestUnusableVariables(t *testing.T) {
	f := func(variables, cause string) {
		t.Helper()
		check(t, variables, "", "", "!"+cause)
	}
	f("ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY is not")
	f("SECRET_ACCESS_KEY=hidden", "AWS_ACCESS_KEY_ID is not")
	f("ROLE_ARN=web", "AWS_WEB_IDENTITY_TOKEN_FILE is not")
	f(withPod+"WEB_IDENTITY_TOKEN_FILE=$HOME/none", "no such file")
	f(withPod+"ROLE_ARN=denied", "AccessDenied")
	f(withPod+"PROFILE=b", `the profile "b", which is not in`)
	f(withPod+"ENDPOINT_URL_STS=localhost", "AWS_ENDPOINT_URL_STS is not the URL")
	f("CONTAINER_CREDENTIALS_FULL_URI=$URL/denied", "the container's role")
	f(withContainer+"CONTAINER_AUTHORIZATION_TOKEN_FILE=$HOME/none", "no such file")
	f("SHARED_CREDENTIALS_FILE=$HOME/none", "AWS_SHARED_CREDENTIALS_FILE names")
	f("CONFIG_FILE=$HOME", "is a directory")
	f("PROFILE=b", `AWS_PROFILE names the profile "b"`)
	f("DEFAULT_PROFILE=b", `AWS_DEFAULT_PROFILE names the profile "b"`)
}

func TestProfiles(t *testing.T) {
	f := func(lines, want string) {
		t.Helper()
		check(t, "PROFILE=b "+withContainer, "[profile b]\n"+strings.ReplaceAll(lines, "|", "\n"), "[default]\n"+keys("user"), want)
	}
	const process, sso = `credential_process = /bin/sh "$HOME/a b/keys"`, "sso_account_id = 1|sso_role_name = r|sso_region = a|"
	f(keys("own"), "own")
	f("role_arn = r|source_profile = default", "r<user")
	f("role_arn = r|source_profile = default|external_id = +x|duration_seconds = 900", "r+x900<user")
	f("role_arn = r|source_profile = c|[profile c]|role_arn = s|source_profile = default", "r<s<user")
	f("role_arn = r|source_profile = c|[profile c]|role_arn = s|"+keys("c"), "r<c")
	f("role_arn = r|source_profile = b|"+keys("own"), "r<own")
	f("role_arn = r|source_profile = c|[profile c]|"+process, "r<process")
	f("role_arn = r|credential_source = Ec2InstanceMetadata", "r<instance")
	f("role_arn = r|credential_source = EcsContainer", "r<container")
	f("role_arn = r|web_identity_token_file = $HOME/token", "r<pod")
	f("credential_source = Ec2InstanceMetadata", "instance")
	f(process+` "-a b" # comment`, "process-a b")
	f(process+"|  --more", "process--more")
	f(process+` " #2 ; a" ; comment`, "process #2 ; a")
	f(keys("own")+"retry_mode =|max_attempts =", "own")
	f(keys("own")+"[profile c]|  s3 =|    a = b|  region = x|[profile b#2]|"+keys("other")+process+"|  --more=1", "own")
	f(`credential_process = "/bin/sh" $HOME/a\ b/keys "-a"`+" b", "process-a")
	f("role_arn = r|source_profile = c|"+keys("own")+"[profile c]|role_arn = s|source_profile = b", "r<s<own")
	f(sso+"sso_start_url = work", "sso")
	f(sso+"sso_session = work|[sso-session work]|sso_start_url = x|sso_region = a", "sso")
	f(sso+"sso_start_url = work|role_arn = r", "r<sso")
	f(keys("own")+"retry_mode = legacy|disable_request_compression = True|ca_bundle = none", "own")
	f("role_arn = r|source_profile = default|retry_mode = legacy|defaults_mode = auto", "r<user")
	f("role_arn = r|source_profile = c|[profile c]|credential_source = Ec2InstanceMetadata", "r<instance")
	f("role_arn = r|source_profile = c|[profile c]|role_arn = s|credential_source = EcsContainer", "r<s<container")
	f("role_arn = r|source_profile = c|[profile c]|role_arn = s|web_identity_token_file = $HOME/token", "r<s<pod")
	f("role_arn = r|source_profile = c d|[profile \"c d\"]|"+keys("c"), "r<c")
	f("role_arn = r|web_identity_token_file = $HOME/token|"+keys("own"), "r<pod")
	f("role_arn = r|"+process, "r<process")
	f("aws_access_key_id=#own|aws_secret_access_key = hidden", "#own")
	f(sso+"sso_session = work|[sso-session work]|sso_start_url = x", "sso")
	f("credential_source = Ec2InstanceMetadata|"+process, "instance")
	f(keys("own")+"credential_source = Ec2InstanceMetadata", "own")
	f(keys("own")+"source_profile = default", "own")
	f(process+"|  --more=1", "process--more=1")
	f(process+" $a&", "process$a&")
	f(`credential_process = "/bin/sh" "$HOME/a b/keys"`, "process")

	f("region = a", "!has no credentials")
	f("aws_secret_access_key = hidden", "!only one of")
	f("aws_access_key_id = a|aws_secret_access_key =", "!only one of")
	f("role_arn = r|source_profile = c|[profile c]|aws_access_key_id = a", "!only one of")
	f("role_arn = r|source_profile = c|[profile c]|role_arn = s", "!no credentials to assume it with")
	f("role_arn = r|source_profile = c|[profile c]|credential_source = Environment", "!not configured")
	f("credential_process = /bin/sh -c 'seq 100000; echo hidden'", "!not JSON")
	f("role_arn = r", "!no credentials to assume it with")
	f("source_profile = default", "!but no role_arn")
	f("role_arn = denied|source_profile = default", "!AccessDenied")
	f("role_arn = r|source_profile = c", `!names the profile "c"`)
	f("role_arn = r|source_profile = c|[profile c]", `!"c" has no credentials`)
	f("role_arn = r|source_profile = c|[profile c]|role_arn = s|source_profile = b", "!leads back")
	f("role_arn = r|source_profile = default|mfa_serial = 1", "!mfa_serial")
	f("role_arn = r|source_profile = default|duration_seconds = 1h", "!duration_seconds")
	f("role_arn = r|source_profile = default|credential_source = Environment", "!keep one")
	f("role_arn = r|credential_source = Environment", "!not configured")
	f("role_arn = r|credential_source = Machine", "!must be")
	f("login_session = a", "!not supported")
	f(sso+"sso_start_url = none", "!aws sso login")
	f(sso+"sso_start_url = old", "!aws sso login")
	f(sso+"sso_session = work", "!no [sso-session work]")
	f("credential_process = $HOME/none hidden", "!no such file")
	f("credential_process = TOKEN=hidden true", "!put env before it")
	f("credential_process = true", "!not JSON")
	f("credential_process = echo hidden", "!not JSON")
	f("credential_process = echo {}", "!lacks AccessKeyId")
	f(`credential_process = echo '{"Expiration": "2001-01-01T00:00:00Z"}'`, "!expired at")
	f("credential_process = /bin/sh -c 'echo hidden; echo locked >&2; exit 3'", "!exit status 3: locked")
	f("credential_process = echo 'hidden", "!within quotes")
	check(t, "", "[default]\n"+strings.ReplaceAll(sso, "|", "\n")+"sso_start_url = none", "", "!aws sso login")
}

func TestSpellings(t *testing.T) {
	f := func(credentials, want string) {
		t.Helper()
		check(t, "PROFILE=b", "[profile  \"b\"]\ns3 =\n  aws_access_key_id = nested\n"+keys("replaced"), credentials, want)
	}
	clean := "[b]\n" + keys("user")
	wide := "\xff\xfe"
	for _, unit := range utf16.Encode([]rune(clean)) {
		wide += string([]byte{byte(unit), 0})
	}
	f("", "replaced")
	f("\ufeff"+clean, "user")
	f("[a]\n\ufeff"+clean, "user")
	f(wide, "user")
	f(wide[2:], "!save the file as UTF-8")
	f("# a\r"+strings.ReplaceAll(clean, "\n", "\r"), "user")
	f("[b]\n  region =\n  "+strings.ReplaceAll(keys("user"), "\n", "\n  "), "user")
	f("[\"b\"]\n"+keys("user"), "user")
	f(clean+"endpoint_url = http://own", "user")
	f(strings.ReplaceAll(clean, "\n", "\r\n"), "user")
	f(strings.ReplaceAll(clean, "\n", "\n  "), "user")
	f("; caf\xe9\n[ b ] # a\nAWS_ACCESS_KEY_ID: user ; b\nAws_Secret_Access_Key=\"hidden\"", "user")
	f("[old] not used\n"+clean, "user")
	f(clean+"s3 =\n  endpoint_url minio.example.test", "!is neither")
	f(clean+"endpoint_url https://minio.example.test", "!is neither")
	f(clean+"endpoint_url =\n  https://minio.example.test", "!is neither")
	check(t, "", "[default]\nendpoint_url =\n  https://minio.example.test", "", "!is neither")
	check(t, "PROFILE=b#2", "[profile b#2]\n"+keys("user"), "", "user")
	f(clean+"role_arn =\n  arn:aws:iam::1:role/r", "!is neither")
	f(clean+" [c\n"+keys("other"), "!is neither")
	check(t, "", "[default]\n"+keys("user"), "[Default]\n"+keys("other"), "user")
	check(t, "", "[default]\nregion = a", "[Default]\n"+keys("other"), "other")
	check(t, "", "", "[Default]\n"+keys("other"), "other")
	check(t, "", "", "[profile default]\n"+keys("other"), "instance")
	check(t, "", "[default]\n"+keys("user")+"[profile default]\nregion = a", "", "user")
	check(t, "", "[default]\r\nrole_arn = r\r\ncredential_source = Ec2InstanceMetadata\r\n", "", "r<instance")
	check(t, "", "", "[default]\n"+keys("user")+"[Default]\n"+keys("other"), "user")
	check(t, "PROFILE=café", "", "[caf\xe9]\n"+keys("user"), "user")
	f("[b]\naws_access_key_id = user", "!only one of")
	f("[default]\n[b\n"+keys("user"), "!line 2 is neither")
	f("[b]\nhidden", "!line 2 is neither")
	f(keys("user"), "!line 1 comes before")
}

// Keys from elsewhere need only the profile's endpoint and region.
func TestUnusedProfileMayBeUnusable(t *testing.T) {
	for _, lines := range []string{
		"role_arn = r\nsource_profile = gone", "role_arn = r\nsource_profile = default", "source_profile = gone",
		"sso_session = gone", "aws_access_key_id = half", "retry_mode = legacy\nmax_attempts = many\nunknown = 1",
	} {
		m := awstest.New(t)
		m.Write(".aws/config", "[default]\nregion = a\nendpoint_url = $URL\n"+lines)
		m.Set(withKeys)
		expect(t, newChain(), "environment")
		if e, err := ProfileEndpoint("s3"); err != nil || e.URL != m.URL {
			t.Errorf("%q: got the endpoint %q, %v", lines, e.URL, err)
		}
		if region, _, err := Region(); err != nil || region != "a" {
			t.Errorf("%q: got the region %q, %v", lines, region, err)
		}
	}
}

func TestPartsOfTwoKeysDontMix(t *testing.T) {
	m := awstest.New(t)
	m.Write(".aws/config", "[default]\n"+keys("old")+"aws_session_token = old")
	for lines, want := range map[string]string{"": "", "aws_security_token = a": "a", "aws_session_token = b\naws_security_token = a": "b"} {
		m.Write(".aws/credentials", "[default]\n"+lines+"\n"+keys("user"))
		if key, err := newChain().Load(t.Context(), nil); err != nil || key.ID != "user" || key.Token != want {
			t.Errorf("%q: got %q with the token %q, %v", lines, key.ID, key.Token, err)
		}
	}
	check(t, "", "[default]\naws_access_key_id = a", "[default]\nregion = a", "!only one of")
}

func TestRenewalStaysWithItsSource(t *testing.T) {
	m, c := awstest.New(t), newChain()
	f := func(credentials, want string) {
		t.Helper()
		m.Write(".aws/credentials", credentials)
		expect(t, c, want)
	}
	f("[default]\naws_access_key_id = a", "!only one of")
	f("", "!no longer has any")
	f("[default]\n"+keys("a"), "a")
	f("", "!no longer has any")
	f("[default]\n"+keys("b"), "b")

	m.Set(withPod)
	m.Write("token", "pod")
	c = newChain()
	expect(t, c, "web<pod")
	if err := os.Remove(m.Home + "/token"); err != nil {
		t.Fatal(err)
	}
	expect(t, c, "!no such file")
}

func TestRepairedFileWithoutCredentials(t *testing.T) {
	m, c := awstest.New(t), newChain()
	m.Write(".aws/config", "[default]\nregion eu-west-1\n")
	expect(t, c, "!line 2 is neither")
	m.Write(".aws/config", "[default]\nregion = eu-west-1\n")
	expect(t, c, "instance")
}

func TestSingleSources(t *testing.T) {
	m := awstest.New(t)
	m.Write("token", "pod")
	m.Write(".aws/config", "[profile b]\nrole_arn = r\n"+keys("user"))
	m.Set(withKeys + withPod + withContainer + "PROFILE=b")
	for source, want := range map[Source]string{Environment: "environment", WebIdentity: "web<pod", Profile: "r<user", Container: "container", Instance: "instance"} {
		expect(t, NewChain("test", source), want)
	}
	if id, _ := newChain().Choose(); !strings.Contains(id.Origin, "not from AWS_PROFILE") {
		t.Errorf("the origin hides that the profile is passed over: %s", id.Origin)
	}
}

func TestRootsApplyToSTS(t *testing.T) {
	m, sts := awstest.New(t), httptest.NewTLSServer(http.HandlerFunc(awstest.Serve))
	defer sts.Close()
	m.Write("token", "pod")
	m.Set(withPod + "ENDPOINT_URL_STS=" + sts.URL)
	expect(t, newChain(), "!certificate")
	roots := x509.NewCertPool()
	roots.AddCert(sts.Certificate())
	if _, err := newChain().Load(t.Context(), roots); err != nil {
		t.Error(err)
	}
}

func TestInstanceWhoseTokensDontArrive(t *testing.T) {
	m, service := awstest.New(t), httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == "PUT" {
			<-r.Context().Done()
		}
		awstest.Serve(w, r)
	}))
	defer service.Close()
	m.Set("EC2_METADATA_SERVICE_ENDPOINT=" + service.URL + "/")
	expect(t, newChain(), "instance")
}

func TestAgentMustBePrivate(t *testing.T) {
	for address, want := range map[string]bool{"http://127.0.0.1:1/a": true, "http://" + agentAddresses[1]: true, "https://192.0.2.1": true, "http://192.0.2.1": false} {
		if isPrivate(t.Context(), address) != want { // sends nothing
			t.Errorf("%s: want %t", address, want)
		}
	}
}
