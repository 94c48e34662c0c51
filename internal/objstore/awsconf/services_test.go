package awsconf

import (
	"crypto/sha1"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/highwater/highwater/internal/objstore/awsconf/awstest"
)

// AWS's library panics on some of these answers.
func TestAnswersWithoutAKey(t *testing.T) {
	const sso = "sso_account_id = 1\nsso_role_name = r\nsso_region = a\nsso_start_url = work\n"
	profiles := []string{
		sso, sso + "sso_session = old\n[sso-session old]\n" + sso,
		"role_arn = r\n" + keys("user"), "role_arn = r\nweb_identity_token_file = $HOME/token",
		"credential_source = EcsContainer", "credential_source = Ec2InstanceMetadata",
	}
	answers := []string{"", "{}", "null", "[]", `{"roleCredentials": null}`, `{"roleCredentials": {}}`, `{"Code": "Success"}`, "<a/>"}
	for _, inner := range []string{"", "<Credentials/>", "<Credentials><AccessKeyId>a</AccessKeyId></Credentials><AssumedRoleUser/>"} {
		answers = append(answers, fmt.Sprintf("<a><AssumeRoleResult>%s</AssumeRoleResult><AssumeRoleWithWebIdentityResult>%[1]s</AssumeRoleWithWebIdentityResult></a>", inner))
	}
	for _, answer := range answers {
		m, service := awstest.New(t), httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, answer) }))
		defer service.Close()
		for _, name := range []string{"ENDPOINT_URL_STS", "ENDPOINT_URL_SSO", "ENDPOINT_URL_SSO_OIDC", "EC2_METADATA_SERVICE_ENDPOINT", "CONTAINER_CREDENTIALS_FULL_URI"} {
			m.Set(name + "=" + service.URL)
		}
		m.Write("token", "pod")
		m.Write(fmt.Sprintf(".aws/sso/cache/%x.json", sha1.Sum([]byte("work"))), `{"accessToken": "hidden", "expiresAt": "2999-01-01T00:00:00Z"}`)
		for _, profile := range profiles {
			m.Write(fmt.Sprintf(".aws/sso/cache/%x.json", sha1.Sum([]byte("old"))),
				`{"accessToken": "hidden", "expiresAt": "2001-01-01T00:00:00Z", "clientId": "a", "clientSecret": "hidden", "refreshToken": "hidden"}`)
			m.Write(".aws/config", "[default]\n"+profile)
			expect(t, newChain(), "!no AWS credentials from")
		}
	}
}
