package config

import (
	"fmt"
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

// The names of these classes in Strimzi 0.49 to 0.51.
const (
	oldStrimziReporter       = "io.strimzi.kafka.metrics.KafkaPrometheusMetricsReporter"
	oldStrimziYammerReporter = "io.strimzi.kafka.metrics.YammerPrometheusMetricsReporter"
)

// UsesStrimziReporter reports whether the file names Strimzi's metrics reporter.
func (b *Broker) UsesStrimziReporter() bool {
	classes := splitList(trim(b.static["metric.reporters"]))
	return slices.Contains(classes, strimziReporter) || slices.Contains(classes, oldStrimziReporter)
}

// JavaAgent is an option -javaagent whose port the node serves itself.
type JavaAgent struct {
	Variable, Jar string
	Arguments     string // may contain a password
	Jolokia       bool   // otherwise it is jmx_exporter
}

func (a JavaAgent) String() string { return "-javaagent:" + path.Base(a.Jar) + " in " + a.Variable }

// JavaVariables lists the variables whose options reach Kafka's JVM. A later one wins.
var JavaVariables = strings.Fields(`JAVA_TOOL_OPTIONS JDK_JAVA_OPTIONS KAFKA_HEAP_OPTS KAFKA_JVM_PERFORMANCE_OPTS KAFKA_GC_LOG_OPTS
	KAFKA_JMX_OPTS KAFKA_LOG4J_OPTS KAFKA_OPTS EXTRA_ARGS _JAVA_OPTIONS`)

var (
	javaWord   = regexp.MustCompile(`(?:"[^"]*"|'[^']*'|\S)+`)
	javaQuotes = regexp.MustCompile(`"([^"]*)"|'([^']*)'`)
)

// javaObeysQuotes reports whether Java splits a variable itself. Kafka's scripts split the others
// at every space.
func javaObeysQuotes(variable string) bool { return strings.Contains(variable, "JAVA") }

// javaWords splits a variable's text into options.
func javaWords(variable, text string) []string {
	if !javaObeysQuotes(variable) {
		return strings.Fields(text)
	}
	words := javaWord.FindAllString(text, -1)
	for i, word := range words {
		words[i] = javaQuotes.ReplaceAllString(word, "$1$2")
	}
	return words
}

// JavaOptions yields each option in JavaVariables, after the variable's name.
func JavaOptions(getenv func(string) string) iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		for _, name := range JavaVariables {
			for _, word := range javaWords(name, getenv(name)) {
				if !yield(name, strings.Trim(word, `"'`)) {
					return
				}
			}
		}
	}
}

// CheckOptionFiles fails if Java would read more options from a file. They may restrict access.
func CheckOptionFiles(getenv func(string) string) error {
	for name, option := range JavaOptions(getenv) {
		if strings.HasPrefix(option, "@") || strings.HasPrefix(option, "-XX:VMOptionsFile=") {
			return fmt.Errorf("%s names a file of Java options, which is not read; replace the file's name by its options", name)
		}
	}
	return nil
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
