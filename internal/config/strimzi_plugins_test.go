package config

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

func TestKubernetesProviders(t *testing.T) {
	objects := map[string]map[string]string{
		"Secret ns/tls": {"b.crt": "B", "a.crt": "A", "a.key": "K"}, "Secret /tls": {"a.key": "own"}, "ConfigMap /tls": {"x": "1", "y": "2"},
	}
	f := func(value, want string) {
		t.Helper()
		p := NewProperties(map[string]string{"config.providers": "s,m", "config.providers.s.class": secretProvider,
			"config.providers.m.class": configMapProvider, "config.providers.m.param.separator": ",", "first": value, "second": value})
		reads := 0
		err := p.Resolve(Providers{Kubernetes: func(kind, namespace, name string) (map[string]string, error) {
			reads++
			if data, ok := objects[kind+" "+namespace+"/"+name]; ok {
				return data, nil
			}
			return nil, errors.New("not found")
		}})
		if got, _ := p.Get("second"); reads > 1 || (err == nil && got != want) || (err != nil && !strings.HasSuffix(err.Error(), ": "+want)) {
			t.Errorf("%s: got %q, %v after %d reads; want %q", value, got, err, reads, want)
		}
	}
	f("${s:ns/tls:a.key}", "K")
	f("${s:tls:a.key}", "own")
	f("${s:ns/tls:*.crt}", "A\nB")
	f("${s:ns/tls:[!a].crt}", "B")
	f("${m:tls:?}", "1,2")
	f("${s:ns/tls:c.crt}", "no key matches c.crt")
	f("${s:ns/other:a.key}", "not found")
	for _, path := range []string{"", "../tls", "ns/..", "a/b/c", "tls?watch=1"} {
		f("${s:"+path+":a.key}", "use NAMESPACE/NAME or NAME")
	}
}

func TestDynamicReporters(t *testing.T) {
	const key, jmx = "metric.reporters", "org.apache.kafka.common.metrics.JmxReporter"
	f := func(file, dynamic string, accepted, warns bool) {
		t.Helper()
		b := base(t, key, file)
		n, _ := b.WithDynamic(map[string]string{key: dynamic}, nil)
		if err, notes := b.changeReporters(n), n.DynamicWithoutEffect(); (err == nil) != accepted || (len(notes) > 0) != warns {
			t.Errorf("from %s to %s: %v, %v", file, dynamic, err, notes)
		}
	}
	f(strimziReporter, jmx, true, true)
	f(jmx, cruiseControlReporter, false, true)
	f(cruiseControlReporter, jmx+","+cruiseControlReporter, true, false)
}

func TestReferenceKnowsBuiltInPlugins(t *testing.T) {
	used, _, _ := strings.Cut(Markdown(), "### Without effect")
	for key := range builtInPlugins {
		_, rest, _ := strings.Cut(used, "\n| `"+key+"` |")
		if row, _, _ := strings.Cut(rest, "\n"); !strings.Contains(row, "Strimzi's") {
			t.Errorf("the row of %s is %q", key, row)
		}
	}
}

func TestJavaOptions(t *testing.T) {
	env := map[string]string{"_JAVA_OPTIONS": "-last", "KAFKA_JMX_OPTS": "-a=it's -b=it's", debugVariable: "-unused",
		"JAVA_TOOL_OPTIONS": `-javaagent:j=realm="a b",user=u '-Dc=d e'`}
	got := ""
	for _, option := range JavaOptions(func(name string) string { return env[name] }) {
		got += option + "|"
	}
	if want := "-javaagent:j=realm=a b,user=u|-Dc=d e|-a=it's|-b=it's|-last|"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestOldStrimziReporter(t *testing.T) {
	const key = "kafka.metrics.reporters"
	if b := base(t, "metric.reporters", oldStrimziReporter, key, oldStrimziYammerReporter); !b.UsesStrimziReporter() {
		t.Error("the reporter is not used")
	}
	if advice := fmt.Sprint(base(t, key, oldStrimziYammerReporter).lossOf(key)); !strings.Contains(advice, oldStrimziReporter) {
		t.Errorf("the advice names a class that the image lacks: %s", advice)
	}
}
