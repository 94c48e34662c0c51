package awsconf

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"strings"

	"github.com/aws/aws-sdk-go-v2/service/sts"
)

// Endpoint is the server of a service. The zero value stands for AWS's own.
type Endpoint struct {
	URL    string // as it was written; it may have a password
	Origin string // the variable, or the key and its profile
}

const ignoreVariable = "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"

// EndpointVariable returns the endpoint that a Java option or a variable sets. service is its name
// in a profile, such as "s3".
func EndpointVariable(service string) Endpoint {
	own, all := "AWS_ENDPOINT_URL_"+strings.ToUpper(service), "AWS_ENDPOINT_URL"
	for _, e := range []Endpoint{{option(own), optionName(own)}, {option(all), optionName(all)}, {variable(own), own}, {variable(all), all}} {
		if e.URL != "" && !isTrue(variable(ignoreVariable)) {
			return e
		}
	}
	return Endpoint{}
}

// ProfileEndpoint returns the endpoint that the profile sets. If the profile can't be read, the
// endpoint is unknown, and need not be AWS's.
func ProfileEndpoint(service string) (Endpoint, error) {
	if isTrue(variable(ignoreVariable)) {
		return Endpoint{}, nil
	}
	f, name, p, err := selected()
	if err = cmp.Or(checkOptions(), err); err != nil {
		return Endpoint{}, fmt.Errorf("find the endpoint of %s: %w", strings.ToUpper(service), err)
	}
	services := f.sections["services "+p["services"]]
	if p["services"] != "" && services == nil {
		return Endpoint{}, fmt.Errorf("the profile %q names services, but the config file has no [services %s]", name, p["services"])
	}
	// Other providers of S3 often advise the second form, which comes from a plug-in of AWS's CLI.
	text := cmp.Or(services[service+".endpoint_url"], p[service+".endpoint_url"], p["endpoint_url"])
	if text == "" || isTrue(cmp.Or(variable(ignoreVariable), p["ignore_configured_endpoint_urls"])) {
		return Endpoint{}, nil
	}
	return Endpoint{text, fmt.Sprintf("endpoint_url of the profile %q", name)}, nil
}

// S3Host returns AWS's server for a region. China and some other regions have domains of their own,
// which S3 shares with STS. The library finds them by the beginning of the region's name.
func S3Host(region string) string {
	e, err := sts.NewDefaultEndpointResolverV2().ResolveEndpoint(context.Background(), sts.EndpointParameters{Region: &region})
	if rest, ok := strings.CutPrefix(e.URI.Host, "sts."); ok && err == nil {
		return "s3." + rest
	}
	return "s3." + region + ".amazonaws.com"
}

// serviceEndpoint is for the services that give out credentials.
func serviceEndpoint(service string) (e Endpoint, err error) {
	e = EndpointVariable(service)
	if e.URL == "" {
		e, err = ProfileEndpoint(service)
	}
	if e.URL != "" && !isServer(e.URL) {
		err = fmt.Errorf("%s is not the URL of a server", e.Origin)
	}
	return e, err
}

func isServer(text string) bool {
	u, err := url.Parse(text)
	return err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Hostname() != "" && u.User == nil
}
