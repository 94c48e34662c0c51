package config

import (
	"path"
	"slices"
	"strings"
)

// Variable is an environment variable for Kafka's scripts, or one option in it, that has no effect
// here.
type Variable struct {
	Name   string `json:"name"`
	Option string `json:"option,omitempty"` // without its value, which may be a password
	Why    string `json:"why"`
	Fix    string `json:"fix,omitempty"` // "" if no feature is lost
}

func (v Variable) String() string {
	if v.Option == "" {
		return v.Name
	}
	return v.Option + " in " + v.Name
}

var (
	// readVariables are those in which a node looks for the system properties that it supports.
	readVariables   = []string{"JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "KAFKA_OPTS", "EXTRA_ARGS"}
	unreadVariables = []string{"_JAVA_OPTIONS", "KAFKA_HEAP_OPTS", "KAFKA_JVM_PERFORMANCE_OPTS", "KAFKA_GC_LOG_OPTS", "KAFKA_JMX_OPTS", "KAFKA_LOG4J_OPTS", debugVariable}

	readProperties = []string{"java.security.auth.login.config", "java.security.krb5.conf", "java.security.krb5.realm", "java.security.krb5.kdc",
		"javax.net.ssl.trustStore", "javax.net.ssl.trustStorePassword", "javax.net.ssl.keyStore", "javax.net.ssl.keyStorePassword",
		"org.apache.kafka.sasl.oauthbearer.allowed.urls", "user.home"}

	noJVM     = loss{lost: "there is no Java virtual machine"}
	noStrimzi = loss{"Strimzi's checks of tokens don't apply", "To verify tokens, " + VerifyTokens}

	// plainVariables are the variables that hold a value instead of options.
	plainVariables = []struct {
		name string
		loss
	}{
		{"JMX_PORT", noJMX}, {"KAFKA_JMX_PORT", noJMX}, {"KAFKA_JMX_HOSTNAME", loss{lost: "no JMX port opens"}},
		{"KAFKA_REST_BOOTSTRAP_SERVERS", loss{lost: "Confluent's REST proxy doesn't run beside this node"}},
		{"OAUTH_JWKS_ENDPOINT_URI", noStrimzi}, {"OAUTH_INTROSPECTION_ENDPOINT_URI", noStrimzi},
		{"CLASSPATH", loss{lost: noReporters}}, {"KAFKA_DEBUG", noJVM}, {"JAVA_DEBUG_PORT", noJVM}, {"DEBUG_SUSPEND_FLAG", noJVM}, {"GC_LOG_ENABLED", noJVM},
	}

	// javaOptions contains the beginnings of options. The first match counts.
	javaOptions = []struct {
		prefixes string
		loss
	}{
		{"-agentlib:jdwp", noJVM},
		{"-javaagent: -agentlib: -agentpath:", loss{"the agent doesn't run, so its port stays closed and its metrics or traces end", useHTTP}},
		{"-Dcom.sun.management.jmxremote.port -Dcom.sun.management.jmxremote.rmi.port -Dcom.sun.management.config.file", noJMX},
		{"-Dcom.sun.management. -Djava.rmi.", loss{lost: "no JMX port opens"}},
		{"-Dcom.sun.net.ssl.checkRevocation -Dcom.sun.security.enableCRLDP", loss{"revoked certificates are accepted", "Deny their principals with ACLs, or replace the authority." + stayOnKafka}},
		{"-Djava.security.properties -Djava.security.manager -Djava.security.policy -Djdk.tls. -Djdk.certpath. -Dcom.redhat.fips -Dorg.bouncycastle.", noJavaSecurity},
		{"-Dhttp.proxyHost -Dhttps.proxyHost", loss{"requests to the identity provider don't use this proxy", "Set HTTPS_PROXY or HTTP_PROXY."}},
		{"-Daws.useFips -Daws.useDualstack", loss{"requests go to AWS's plain endpoints", "Name the endpoints in AWS_ENDPOINT_URL_S3 and AWS_ENDPOINT_URL_STS."}},
		{"-Daws.", loss{lost: "AWS's Java client doesn't run here"}},
		{"-Doauth.", noStrimzi},
		{"-Dlog4j -Dkafka.logs.dir", loss{lost: "log4j's files, levels and appenders don't apply; the log goes to standard output and to highwater.server.log.file"}},
		{"-Xm -XX:MaxRAM", loss{lost: "there is no Java heap, and this doesn't limit the node's memory"}},
		{"-D", loss{lost: "it is only read if the JAAS file refers to it"}},
		{"-", noJVM},
	}
)

// JavaOption returns the value of -Dname=value in the variables that Kafka's scripts pass to Java.
func JavaOption(getenv func(string) string, name string) string {
	return optionIn(getenv, name, readVariables...)
}

// optionIn returns the last value of a system property in some variables.
func optionIn(getenv func(string) string, name string, variables ...string) (value string) {
	const quotes = `"'`
	for _, variable := range variables {
		for _, word := range javaWords(variable, getenv(variable)) {
			v, ok := strings.CutPrefix(strings.TrimLeft(word, quotes), "-D"+name+"=")
			if !ok {
				continue
			}
			value = v
			// An open quote stays, because the value's first word may name something else.
			if !javaObeysQuotes(variable) && strings.TrimRight(v, quotes) != v {
				value = strings.Trim(v, quotes)
			}
		}
	}
	return value
}

// VariableNames returns the variables that VariablesWithoutEffect looks at.
func VariableNames() []string {
	names := slices.Concat(readVariables, unreadVariables)
	for _, v := range plainVariables {
		names = append(names, v.name)
	}
	return names
}

// VariablesWithoutEffect returns what Kafka's scripts would take from the environment, and this
// node ignores.
func (b *Broker) VariablesWithoutEffect(getenv func(string) string) (out []Variable) {
	for _, v := range plainVariables {
		if getenv(v.name) != "" && (v.loss != noStrimzi || !b.usesStrimziOAuth()) {
			out = append(out, Variable{Name: v.name, Why: v.lost, Fix: v.fix})
		}
	}
	for _, name := range slices.Concat(readVariables, unreadVariables) {
		for _, word := range javaWords(name, getenv(name)) {
			option, value, _ := strings.Cut(strings.Trim(word, `"'`), "=")
			l := optionLoss(option)
			property, _ := strings.CutPrefix(option, "-D")
			switch read := slices.Contains(readProperties, property) || isAWSProperty(property) || (b.Migrates() && strings.HasPrefix(property, "zookeeper.")); {
			case read && slices.Contains(readVariables, name), l.lost == "", l == noStrimzi && b.usesStrimziOAuth():
				continue
			case ofAgent(name, word, getenv), option == preferIPv4:
				continue
			case read:
				l = loss{"it is not read from this variable", "Move it to KAFKA_OPTS."}
			case value == "false":
				l.lost, l.fix = noJVM.lost, ""
			}
			if kind, file, ok := strings.Cut(option, ":"); ok && kind == "-javaagent" {
				option = kind + ":" + path.Base(file)
			}
			out = append(out, Variable{name, option, l.lost, l.fix})
		}
	}
	return out
}

// optionLoss returns nothing for a word that is no option.
func optionLoss(option string) loss {
	for _, o := range javaOptions {
		if slices.ContainsFunc(strings.Fields(o.prefixes), func(prefix string) bool { return strings.HasPrefix(option, prefix) }) {
			return o.loss
		}
	}
	return loss{}
}
