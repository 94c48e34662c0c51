package config

import (
	"fmt"
	"strings"
	"testing"
)

func brokerWithTwoListeners(more string) (*Broker, error) {
	p, err := ParseProperties([]byte("process.roles=broker,controller\nnode.id=1\ncontroller.listener.names=C\ncontroller.quorum.voters=1@c:3\n" +
		"listeners=INNER://a:1,PROXIED://a:2,C://c:3\ninter.broker.listener.name=INNER\n" +
		"listener.security.protocol.map=INNER:PLAINTEXT,PROXIED:PLAINTEXT,C:PLAINTEXT\n" + more))
	if err != nil {
		return nil, err
	}
	return NewBroker(p)
}

func hintedListeners(b *Broker) string {
	return fmt.Sprint(b.AllowsHintsOn("INNER"), b.AllowsHintsOn("PROXIED"))
}

func TestHintsListenersInFile(t *testing.T) {
	f := func(value, want string) {
		t.Helper()
		b, err := brokerWithTwoListeners(hintsListenersKey + "=" + value)
		got := fmt.Sprint(err)
		if err == nil {
			got = hintedListeners(b)
		}
		if !strings.Contains(got, want) {
			t.Errorf("%q: got %q, want %q", value, got, want)
		}
	}
	f("", "true true")
	f("INNER", "true false")
	f("proxied", "false true")
	f("INNER, PROXIED", "true true")
	f("INNER,OUTER", "this broker has no listener OUTER for clients. Choose from INNER, PROXIED")
	f("C", "no listener C for clients")
	f("INNER,,PROXIED", "must not be empty")
	f("INNER\nprocess.roles=controller\nlisteners=C://c:3", "true false")
}

func TestHintsListenersChange(t *testing.T) {
	b, err := brokerWithTwoListeners("")
	if err != nil {
		t.Fatal(err)
	}
	if err := b.ValidateDynamic(map[string]string{hintsListenersKey: "INNER"}, false); err != nil {
		t.Error(err)
	}
	unknown := map[string]string{hintsListenersKey: "INNER,OUTER"}
	if err := b.ValidateDynamic(unknown, false); !strings.Contains(fmt.Sprint(err), "no listener OUTER") {
		t.Errorf("an unknown listener: %v", err)
	}
	// Another broker has accepted the value.
	stored, notices := b.WithDynamic(unknown, nil)
	if got := hintedListeners(stored); got != "true false" || notices != nil {
		t.Errorf("a stored value gives %s, %v", got, notices)
	}
	unknown["log.retention.ms"] = "1000"
	if err := stored.ValidateDynamic(unknown, false); err != nil {
		t.Errorf("the stored value prevents another change: %v", err)
	}
	if n := testing.AllocsPerRun(10, func() { stored.AllowsHintsOn("PROXIED") }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
