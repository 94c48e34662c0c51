package awsconf

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/objstore/awsconf/awstest"
)

func TestEndpoints(t *testing.T) {
	f := func(variables, lines, want string) {
		t.Helper()
		m := awstest.New(t)
		m.Set("ENDPOINT_URL_STS= " + variables)
		m.Write(".aws/config", "[default]\n"+strings.ReplaceAll(lines, "|", "\n"))
		e, err := serviceEndpoint("sts") // sends nothing
		if got := fmt.Sprint(cmp.Or(e.URL, "AWS"), " ", err); !strings.Contains(got, want) {
			t.Errorf("%s, %s: got %s, want %s", variables, lines, got, want)
		}
	}
	const all, one = "endpoint_url = http://all|", "services = s|[services s]|s3 =|  endpoint_url = http://s3|sts =|  endpoint_url = http://one"
	f("", "", "AWS <nil>")
	f("", all, "http://all <nil>")
	f("", all+one, "http://one <nil>")
	f("", "sts =|  endpoint_url = http://nested|s3 =|  endpoint_url = http://s3", "http://nested <nil>")
	f("ENDPOINT_URL=http://a", all+one, "http://a <nil>")
	f("ENDPOINT_URL=http://a ENDPOINT_URL_STS=http://b", "broken", "http://b <nil>")
	f("ENDPOINT_URL=http://a IGNORE_CONFIGURED_ENDPOINT_URLS=true", all, "AWS <nil>")
	f("", all+"ignore_configured_endpoint_urls = true", "AWS <nil>")
	f("ENDPOINT_URL_STS=http://a -Daws.endpointUrl=http://b", all, "http://b <nil>")
	f("-Daws.endpointUrlSts=http://a -Daws.endpointUrl=http://b", all, "http://a <nil>")
	f("", all+"credential_source = Ec2InstanceMetadata", "http://all <nil>")
	f("", all+"retry_mode = legacy|role_arn = r|source_profile = gone", "http://all <nil>")
	f("", "credential_source = Ec2InstanceMetadata|"+one, "http://one <nil>")
	f("", "sts =|  endpoint_url = http://nested # a|"+all, "http://nested <nil>")
	f("", "[Default]|sts =|  endpoint_url = http://nested", "http://nested")
	f("", "services = s", "no [services s]")
	f("", "endpoint_url = all", "is not the URL")
	f("PROFILE=b", "", `the profile "b"`)
}
