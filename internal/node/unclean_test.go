package node

import (
	"testing"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/metadata"
)

func TestElectionEndpoint(t *testing.T) {
	b := &metadata.Broker{Endpoints: []metadata.Endpoint{{Name: "SECURE", Host: "secure", Protocol: 1}, {Name: "OPEN", Host: "open"}}}
	f := func(controllerProtocol, listener, protocol, want string) {
		t.Helper()
		c := &config.Broker{
			ControllerListenerNames: []string{"C"}, InterBrokerListener: listener, InterBrokerProtocol: protocol,
			Protocols: map[string]string{"C": controllerProtocol, listener: protocol},
		}
		if got, ok := electionEndpoint(c, b); got.Host != want || ok != (want != "") {
			t.Errorf("got %v, %v, want %q", got, ok, want)
		}
	}
	f("SSL", "SECURE", "SSL", "secure")
	f("SSL", "OPEN", "PLAINTEXT", "open")
	f("PLAINTEXT", "PLAINTEXT", "PLAINTEXT", "open")
	f("SSL", "PLAINTEXT", "PLAINTEXT", "")
	f("PLAINTEXT", "SECURE", "SASL_SSL", "")
}
