package agents

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"strings"

	"github.com/highwater/highwater/internal/config"
)

var (
	// tuningOptions don't decide who may read what, and have no effect.
	tuningOptions = strings.Fields(`config backlog executor threadNr threadNamePrefix lazy realm debug debugMaxEntries historyMaxEntries
		maxDepth maxCollectionSize maxObjects includeStackTrace serializeException allowErrorDetails streaming mimeType mbeanQualifier
		logHandlerClass logHandlerName agentId agentDescription discoveryEnabled discoveryAgentUrl multicastGroup multicastPort
		multicastBindAddress disableDetectors detectorOptions bootAmx dateFormat dateFormatTimeZone allowDnsReverseLookup
		secureSocketProtocol serverKeyAlgorithm keyManagerAlgorithm trustManagerAlgorithm useCertificateReload`)
	// accessOptions are looked up in the variables too, whether they are supported or not.
	accessOptions = strings.Fields(`host port agentContext protocol user password authMode authMatch authClass policyLocation
		restrictorClass keystore keystorePassword keyStoreType caCert serverCert serverKey useSslClientAuthentication clientPrincipal
		extendedClientCheck sslProtocol sslCipherSuite trustProxyHeaders enabledServices disabledServices`)

	argument    = regexp.MustCompile(`(?:\\.|[^,])+`)
	escaped     = regexp.MustCompile(`\\(.)`)
	capital     = regexp.MustCompile(`[A-Z]`)
	placeholder = regexp.MustCompile(`\$\{[^}]*\}`)
)

// jolokiaOptions returns the options of the agent's file, of JOLOKIA_… variables, of system
// properties and of the arguments. Later ones win.
func jolokiaOptions(arguments string, env environment) (options, error) {
	given, o := options{}, options{}
	for _, text := range argument.FindAllString(arguments, -1) {
		key, value, ok := strings.Cut(escaped.ReplaceAllString(text, "$1"), "=")
		if !ok {
			return nil, errors.New("its arguments must be KEY=VALUE,KEY=VALUE")
		}
		given[key] = value
	}
	if file, ok := given["config"]; ok {
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		p, err := config.ParseProperties(text)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		maps.Copy(o, p.Map())
	}
	for _, key := range accessOptions {
		if value := env("JOLOKIA_" + strings.ToUpper(capital.ReplaceAllString(key, "_$0"))); value != "" {
			o[key] = value
		}
	}
	for _, option := range config.JavaOptions(env) {
		if property, ok := strings.CutPrefix(option, "-Djolokia."); ok {
			key, _, _ := strings.Cut(property, "=")
			o[key] = env.property("jolokia." + key)
		}
	}
	maps.Copy(o, given)
	for _, key := range tuningOptions {
		o.take(key)
	}
	for key, normal := range map[string]string{"mode": "start", "extendedClientCheck": "false", "trustProxyHeaders": "false"} {
		if o[key] == normal {
			o.take(key)
		}
	}
	return o, o.resolve(env)
}

// resolve replaces ${env:NAME}, ${sys:NAME} and ${prop:NAME}.
func (o options) resolve(env environment) (err error) {
	for key, text := range o {
		o[key] = placeholder.ReplaceAllStringFunc(text, func(found string) (value string) {
			switch kind, name, _ := strings.Cut(found[2:len(found)-1], ":"); kind {
			case "env":
				value = env(name)
			case "sys", "prop":
				value = env.property(name)
			}
			if value == "" {
				err = fmt.Errorf("the variable in %s is not set, or not of the form ${env:NAME} or ${sys:NAME}", key)
			}
			return value
		})
	}
	return err
}
