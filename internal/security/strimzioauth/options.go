package strimzioauth

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/config"
)

// Options contains the oauth.* options that are set, without that prefix. An empty value is
// different from none.
type Options map[string]string

var (
	flags = strings.Fields(`check.issuer check.audience check.access.token.type validation.skip.type.check jwks.ignore.key.use fail.fast
		access.token.is.jwt tokens.not.jwt force.jsonpath.username.extraction include.accept.header enable.metrics`)
	numbers = strings.Fields(`jwks.refresh.seconds jwks.expiry.seconds jwks.refresh.min.pause.seconds http.retries http.retry.pause.millis
		connect.timeout.seconds read.timeout.seconds max.token.expiry.seconds`)
	// OtherGrants lists the options with which a client gets its token in an unsupported way.
	OtherGrants = strings.Fields(`refresh.token refresh.token.location password.grant.username password.grant.password
		client.assertion client.assertion.location client.assertion.type`)
	known = slices.Concat(flags, numbers, OtherGrants, strings.Fields(`
		jwks.endpoint.uri introspection.endpoint.uri introspection.token.param.name userinfo.endpoint.uri token.endpoint.uri
		valid.issuer.uri valid.token.type custom.claim.check groups.claim groups.claim.delimiter
		username.claim username.prefix fallback.username.claim fallback.username.prefix
		client.id client.secret client.credentials.grant.type scope audience access.token access.token.location
		server.bearer.token server.bearer.token.location
		ssl.truststore.location ssl.truststore.certificates ssl.truststore.password ssl.truststore.type
		ssl.endpoint.identification.algorithm ssl.secure.random.implementation
		config.id crypto.provider.bouncycastle crypto.provider.bouncycastle.position`))

	// Deciding lists the options that decide who logs in, or under which name.
	Deciding = strings.Fields(`jwks.endpoint.uri introspection.endpoint.uri userinfo.endpoint.uri valid.issuer.uri valid.token.type check.audience
		check.access.token.type custom.claim.check username.claim username.prefix fallback.username.claim fallback.username.prefix`)

	truth = map[string]bool{"true": true, "yes": true, "y": true, "1": true, "false": false, "no": false, "n": false, "0": false}

	// serviceLink matches the variables that Kubernetes sets for a Service such as oauth-proxy.
	// Creating one must not keep brokers from restarting.
	serviceLink = regexp.MustCompile(`_(SERVICE_HOST|SERVICE_PORT(_\w+)?|PORT(_\d+_(TCP|UDP|SCTP)(_[A-Z]+)?)?)$`)
)

// Merge returns the options of a JAAS entry and an environment of NAME=value. A system property
// wins over a variable, and that over the entry. The options are returned with an error, too.
func Merge(entry map[string]string, environ []string) (o Options, err error) {
	o, variables := Options{}, map[string]string{}
	set := func(key, value, source string) {
		if name, ok := strings.CutPrefix(key, "oauth."); ok {
			o[name], err = value, cmp.Or(err, checkName(name, source))
		}
	}
	for _, key := range slices.Sorted(maps.Keys(entry)) {
		set(key, entry[key], "the JAAS option "+key)
	}
	for _, v := range environ {
		name, value, _ := strings.Cut(v, "=")
		variables[name] = value
		set(name, value, "the variable "+name)
	}
	for _, name := range slices.Sorted(maps.Keys(variables)) {
		if strings.HasPrefix(name, "OAUTH_") && name == strings.ToUpper(name) && !serviceLink.MatchString(name) {
			set(strings.ToLower(strings.ReplaceAll(name, "_", ".")), variables[name], "the variable "+name)
		}
	}
	for _, name := range config.JavaVariables {
		words := append(strings.Fields(variables[name]), "-")
		for i, word := range words {
			option, value, _ := strings.Cut(strings.TrimLeft(word, `"'`), "=")
			if !strings.HasPrefix(option, "-Doauth.") {
				continue
			}
			// Java removes quotes in only some variables, and half of a check is a weaker check.
			if strings.ContainsAny(word, `"'`) || !strings.HasPrefix(strings.TrimLeft(words[i+1], `"'`), "-") {
				err = cmp.Or(err, fmt.Errorf("%s in %s has quotes or spaces; move it to the JAAS entry of each listener", option, name))
			}
			set(option[len("-D"):], value, option+" in "+name)
		}
	}
	return o, cmp.Or(err, o.checkTypes(), config.CheckOptionFiles(func(name string) string { return variables[name] }))
}

func checkName(name, source string) error {
	if slices.Contains(known, name) || strings.HasPrefix(name, "sasl.extension.") {
		return nil
	}
	if meant := config.Nearest(name, known); meant != "" {
		return fmt.Errorf("%s is unknown; did you mean oauth.%s?", source, meant)
	}
	return fmt.Errorf("%s is unknown, and may ask for a check of tokens. If a release of Strimzi's library reads it, keep this node on Kafka. Otherwise rename it", source)
}

func (o Options) checkTypes() error {
	for _, name := range flags {
		if _, ok := truth[strings.ToLower(o[name])]; !ok && o.Has(name) {
			return fmt.Errorf("oauth.%s must be true or false", name)
		}
	}
	for _, name := range numbers {
		if _, err := strconv.ParseInt(o[name], 10, 32); err != nil && o.Has(name) {
			return fmt.Errorf("oauth.%s must be a whole number", name)
		}
	}
	return nil
}

// Has reports whether an option is set.
func (o Options) Has(name string) bool { _, ok := o[name]; return ok }

// Flag returns an option that is true or false.
func (o Options) Flag(name string, unset bool) bool {
	if !o.Has(name) {
		return unset
	}
	return truth[strings.ToLower(o[name])]
}

// Number returns an option that is a number.
func (o Options) Number(name string, unset int) int {
	if n, err := strconv.Atoi(o[name]); err == nil {
		return n
	}
	return unset
}
