package config

import (
	"iter"
	"path"
	"regexp"
	"slices"
	"strings"
)

// The classes of Strimzi's metrics reporter, and the beginning of its keys.
const (
	strimziReporter       = "io.strimzi.kafka.metrics.prometheus.ServerKafkaMetricsReporter"
	strimziYammerReporter = "io.strimzi.kafka.metrics.prometheus.ServerYammerMetricsReporter"
	ReporterPrefix        = "prometheus.metrics.reporter."
)

// UsesStrimziReporter reports whether the file names Strimzi's metrics reporter.
func (b *Broker) UsesStrimziReporter() bool {
	return slices.Contains(splitList(trim(b.static["metric.reporters"])), strimziReporter)
}

// JavaAgent is an option -javaagent whose port the node serves itself.
type JavaAgent struct {
	Variable, Jar string
	Arguments     string // may contain a password
	Jolokia       bool   // otherwise it is jmx_exporter
}

func (a JavaAgent) String() string { return "-javaagent:" + path.Base(a.Jar) + " in " + a.Variable }

// JavaOptions yields each word of the variables that Kafka's scripts pass to the JVM, after the
// variable's name.
func JavaOptions(getenv func(string) string) iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		for _, name := range slices.Concat(unreadVariables, readVariables) {
			for word := range strings.FieldsSeq(getenv(name)) {
				if name != debugVariable && !yield(name, strings.Trim(word, `"'`)) {
					return
				}
			}
		}
	}
}

// debugVariable only reaches a JVM that is being debugged.
const debugVariable = "JAVA_DEBUG_OPTS"

// JavaAgents returns the agents of jmx_exporter and Jolokia in the variables.
func JavaAgents(getenv func(string) string) (out []JavaAgent) {
	for variable, option := range JavaOptions(getenv) {
		if a, ok := parseAgent(variable, option); ok {
			out = append(out, a)
		}
	}
	return out
}

// Installers rename jmx_exporter's jar, so its arguments identify it too.
var (
	exporterJar       = regexp.MustCompile(`jmx.?(prometheus|exporter)|prometheus.?(jmx|javaagent)`)
	exporterArguments = regexp.MustCompile(`^([^=,/]+:)?\d+:[^=,]+\.ya?ml$`)
)

func parseAgent(variable, option string) (_ JavaAgent, ok bool) {
	option, ok = strings.CutPrefix(option, "-javaagent:")
	jar, arguments, _ := strings.Cut(option, "=")
	name := strings.ToLower(path.Base(jar))
	a := JavaAgent{variable, strings.Trim(jar, `"'`), strings.Trim(arguments, `"'`), strings.Contains(name, "jolokia")}
	return a, ok && (a.Jolokia || exporterJar.MatchString(name) || exporterArguments.MatchString(a.Arguments))
}

// ofAgent reports whether a word in a variable is one of JavaAgents, or a property for one.
func ofAgent(variable, word string, getenv func(string) string) bool {
	option := strings.Trim(word, `"'`)
	_, ok := parseAgent(variable, option)
	if strings.HasPrefix(option, "-Djolokia.") {
		ok = slices.ContainsFunc(JavaAgents(getenv), func(a JavaAgent) bool { return a.Jolokia })
	}
	return ok && variable != debugVariable
}
