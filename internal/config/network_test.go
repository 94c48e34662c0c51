package config

import (
	"strings"
	"testing"
)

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

func TestSmallSocketBuffers(t *testing.T) {
	f := func(want int, pairs ...string) {
		t.Helper()
		got := 0
		for _, found := range Explain("f", NewProperties(base(t, pairs...).StaticMap())).Findings {
			if found.Level == LevelAdvice && strings.Contains(found.Text, "2.0 MB/s at a round trip of 50 ms") {
				got++
			}
		}
		if all := base(t, pairs...).SmallSocketBuffers(); got != want || len(all) != want {
			t.Errorf("%v: %d of %v, want %d", pairs, got, all, want)
		}
	}
	f(0)
	f(2, "socket.send.buffer.bytes", "102400", "socket.receive.buffer.bytes", "102400")
	f(0, "socket.send.buffer.bytes", "-1", "socket.receive.buffer.bytes", "4194304")
}

func TestFixesFetchers(t *testing.T) {
	dynamic, _ := base(t).WithDynamic(map[string]string{"num.replica.fetchers": "1"}, nil)
	if base(t).FixesFetchers() || !base(t, "num.replica.fetchers", "1").FixesFetchers() || !dynamic.FixesFetchers() {
		t.Error("an explicit 1 isn't told from the default")
	}
}
