package config

import (
	"cmp"
	"slices"
	"strings"
)

// The plug-ins of other projects whose names select built-in behavior.
const (
	StrimziValidator        = "io.strimzi.kafka.oauth.server.JaasServerOauthValidatorCallbackHandler"
	StrimziPlainValidator   = "io.strimzi.kafka.oauth.server.plain.JaasServerOauthOverPlainValidatorCallbackHandler"
	StrimziLogin            = "io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler"
	StrimziPrincipalBuilder = "io.strimzi.kafka.oauth.server.OAuthKafkaPrincipalBuilder"

	cruiseControlReporter = "com.linkedin.kafka.cruisecontrol.metricsreporter.CruiseControlMetricsReporter"
)

// builtInPlugins lists these classes by the key that may name them.
var builtInPlugins = map[string][]string{
	"sasl.server.callback.handler.class": {StrimziValidator, StrimziPlainValidator},
	"sasl.login.callback.handler.class":  {StrimziLogin},
	"principal.builder.class":            {StrimziPrincipalBuilder},
	"metric.reporters":                   {cruiseControlReporter, strimziReporter, oldStrimziReporter},
	"kafka.metrics.reporters":            {strimziYammerReporter, oldStrimziYammerReporter},
}

// builtIn reports whether a class is a built-in plug-in for a key.
func builtIn(key, class string) bool { return slices.Contains(builtInPlugins[key], class) }

// namesBuiltIn reports whether a key's value contains a built-in plug-in. The key may have a
// listener's prefix.
func namesBuiltIn(name, text string) bool {
	_, _, base := splitListenerKey(name)
	key := cmp.Or(base, name)
	if base != "" && !strings.HasSuffix(base, ".class") {
		return false
	}
	return slices.ContainsFunc(splitList(trim(text)), func(class string) bool { return builtIn(key, class) })
}

// builtInReporters returns the built-in classes in a value of metric.reporters, sorted.
func builtInReporters(text string) []string {
	classes := slices.Sorted(slices.Values(splitList(trim(text))))
	return slices.DeleteFunc(classes, func(class string) bool { return !builtIn("metric.reporters", class) })
}

// ReportsToCruiseControl reports whether the file names Cruise Control's reporter.
func (b *Broker) ReportsToCruiseControl() bool {
	return slices.Contains(splitList(trim(b.static["metric.reporters"])), cruiseControlReporter)
}

// usesStrimziOAuth reports whether the file names a handler that reads oauth.* options from the
// environment.
func (b *Broker) usesStrimziOAuth() bool {
	for name, text := range b.static { // in any order: one match is enough
		if strings.HasSuffix(name, ".callback.handler.class") && namesBuiltIn(name, text) {
			return true
		}
	}
	return false
}
