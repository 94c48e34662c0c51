package awsconf

import (
	"cmp"
	"fmt"
	"net/url"
	"strings"
)

// Endpoint is the server of a service. The zero value stands for AWS's own.
type Endpoint struct {
	URL    string // as it was written; it may have a password
	Origin string // the variable, or the key and its profile
}

const ignoreVariable = "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"

// EndpointVariable returns the endpoint that a variable sets. service is its name in a profile,
// such as "s3".
func EndpointVariable(service string) Endpoint {
	if isTrue(variable(ignoreVariable)) {
		return Endpoint{}
	}
	return endpointInVariable(service)
}

// IgnoredEndpoint returns the endpoint of a variable that AWS_IGNORE_CONFIGURED_ENDPOINT_URLS turns
// off.
func IgnoredEndpoint(service string) Endpoint {
	if !isTrue(variable(ignoreVariable)) {
		return Endpoint{}
	}
	return endpointInVariable(service)
}

func endpointInVariable(service string) Endpoint {
	for _, name := range []string{"AWS_ENDPOINT_URL_" + strings.ToUpper(service), "AWS_ENDPOINT_URL"} {
		if value := variable(name); value != "" {
			return Endpoint{value, name}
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
	if err != nil {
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

// base returns the endpoint as AWS's library takes it.
func (e Endpoint) base() *string {
	if e.URL == "" {
		return nil
	}
	return &e.URL
}

func isServer(text string) bool {
	u, err := url.Parse(text)
	return err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Hostname() != "" && u.User == nil
}

func isTrue(text string) bool { return strings.EqualFold(text, "true") }
