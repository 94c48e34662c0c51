package config

import (
	"fmt"
	"strings"
	"testing"
)

// Explain should recognize habits from other file formats, and directories that are listed twice.
func TestExplainSlips(t *testing.T) {
	f := func(line, text string, want bool) {
		t.Helper()
		p, err := ParseProperties([]byte(line))
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(Explain("f", p).Findings); strings.Contains(got, text) != want {
			t.Errorf("%s: found %q: %t, in %s", line, text, !want, got)
		}
	}
	f(`num.partitions="3"`, "Remove the quotes", true)
	f(`log.dirs='/data'`, "Remove the quotes", true)
	f(`num.partitions=3 # enough`, "Move the comment", true)
	f(`log.dirs=/data # the large disk`, "Move the comment", true)
	f(`log.dirs=/data#1`, "Move the comment", false)
	f(`ssl.key.password="a #b"`, "Remove the quotes", false)
	f(`log.dirs=/a,/b,/a/`, "lists /a twice", true)
	f(`log.dirs=/a,/a`, "lists /a twice", true)
	f(`log.dirs=/a,/b`, "twice", false)
	const lag, advice = "process.roles=broker\nreplica.lag.time.max.ms=", "raise highwater.failure.detection.silence.ms"
	f(lag+"120000", advice, true)
	f(lag+"30000", advice, false)
	f(lag+"120000\nhighwater.failure.detection.enable=false", advice, false)
}

// Explain should not call a key "in force" that nothing reads in this file.
func TestExplainEffects(t *testing.T) {
	f := func(key, value, want string) {
		t.Helper()
		m := base(t, "listeners", "PLAINTEXT://:1,SASL_SSL://:2,CONTROLLER://:9093", "listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT").StaticMap()
		m["sasl.enabled.mechanisms"], m[key] = "PLAIN,OAUTHBEARER", value
		for _, k := range Explain("f", NewProperties(m)).Keys {
			if k.Key == key && k.Effect != want {
				t.Errorf("%s: %s, want %s", key, k.Effect, want)
			}
		}
	}
	f("ssl.client.auth", "required", "no effect")
	f("listener.name.sasl_ssl.ssl.client.auth", "required", "in force")
	f("super.users", "User:a", "no effect")
	f("sasl.jaas.config", "a.B required;", "no effect")
	f("listener.name.sasl_ssl.sasl.jaas.config", "a.B required;", "no effect")
	f("listener.name.sasl_ssl.PLAIN.sasl.jaas.config", "a.B required;", "no effect")
	f("listener.name.sasl_ssl.plain.sasl.jaas.config", "a.B required;", "in force")
	f("listener.name.sasl_ssl.oauthbearer.sasl.oauthbearer.jwks.endpoint.url", "file:/keys", "in force")
	f("listener.name.other.oauthbearer.sasl.oauthbearer.jwks.endpoint.url", "file:/keys", "no effect")
	f("listener.name.sasl_ssl.authorizer.class.name", StandardAuthorizer, "no effect")
	f("authorizer.class.name", "com.acme.A", "refused")
}

// The advice for a mistyped protection must not be to remove it.
func TestMistypedProtections(t *testing.T) {
	for key, want := range map[string]string{
		"authorizer.class": "not in force", "ssl.client.authentication": "not in force", "super.user": "Did you mean super.users",
		"listener.name.a.oauthbearer.sasl.oauthbearer.jwks.endpoint.uri": "Did you mean listener.name.a.oauthbearer.sasl.oauthbearer.jwks.endpoint.url",
	} {
		if got := fmt.Sprint(Explain("f", NewProperties(map[string]string{key: "x"})).Findings); !strings.Contains(got, want) || strings.Contains(got, "Remove") {
			t.Errorf("%s: want %q in %s", key, want, got)
		}
	}
}

func TestEveryPluginHasAdvice(t *testing.T) {
	for _, k := range BrokerTable.Keys {
		if k.Type == Class && InsteadOfPlugin(k.Name, "") == "" {
			t.Errorf("insteadOf doesn't say what applies without %s", k.Name)
		}
	}
}
