package config

import "testing"

func TestListenNetwork(t *testing.T) {
	f := func(host, earlier, later, want string) {
		t.Helper()
		env := map[string]string{"KAFKA_JMX_OPTS": earlier, "KAFKA_OPTS": later}
		if got := ListenNetwork(host, func(name string) string { return env[name] }); got != want {
			t.Errorf("host %q with %v: %s, want %s", host, env, got, want)
		}
	}
	f("", "", "", "tcp")
	f("", preferIPv4+"=true", "", "tcp4")
	f("0.0.0.0", "", "-Xmx1G "+preferIPv4+"=True", "tcp4")
	f("", preferIPv4+"=true", preferIPv4+"=false", "tcp")
	f("::", "", preferIPv4+"=true", "tcp")
}
