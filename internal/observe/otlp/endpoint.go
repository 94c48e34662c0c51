package otlp

import (
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"unicode"

	"github.com/highwater/highwater/internal/config"
)

// Endpoint is where metrics go.
type Endpoint struct {
	URL    *url.URL
	Header http.Header
}

var headerName = regexp.MustCompile("^[-A-Za-z0-9!#$%&'*+.^_`|~]+$")

// EndpointOf returns the configured endpoint, or nil if there is none. The error is a
// *config.Error. It never quotes a value, because both keys may contain a password.
func EndpointOf(c *config.Broker) (*Endpoint, error) {
	const endpointKey, headersKey = "highwater.telemetry.otlp.endpoint", "highwater.telemetry.otlp.headers"
	invalid := func(key, fix string) error {
		return &config.Error{Class: config.ConfigException, Key: key, Text: "Invalid value for configuration " + key + ": " + fix}
	}
	if c.HighwaterTelemetryOtlpEndpoint() == "" {
		return nil, nil
	}
	u, err := url.Parse(c.HighwaterTelemetryOtlpEndpoint())
	switch {
	case err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Hostname() == "":
		return nil, invalid(endpointKey, "write a URL such as http://localhost:4318/v1/metrics")
	case u.User != nil:
		return nil, invalid(endpointKey, "DescribeConfigs shows this URL, so move the user and password to an Authorization header in "+headersKey)
	case u.Path == "":
		u.Path = "/v1/metrics"
	}
	e := &Endpoint{URL: u, Header: make(http.Header)}
	for i, entry := range strings.Split(c.HighwaterTelemetryOtlpHeaders(), ",") {
		if strings.TrimSpace(entry) == "" {
			continue
		}
		name, text, found := strings.Cut(entry, "=")
		value, err := url.PathUnescape(strings.TrimSpace(text)) // as in OTEL_EXPORTER_OTLP_HEADERS
		name = strings.TrimSpace(name)
		if !found || err != nil || !headerName.MatchString(name) || strings.ContainsFunc(value, unicode.IsControl) {
			return nil, invalid(headersKey, fmt.Sprintf("entry %d is not NAME=VALUE; in a value, write a comma as %%2C and a percent sign as %%25", i+1))
		}
		e.Header.Add(name, value)
	}
	e.Header.Set("Content-Type", "application/x-protobuf")
	return e, nil
}
