package node

import (
	"cmp"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/unclean"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/transport/peer"
)

// askBroker sends a controller's request before or after an unclean election.
func (n *Node) askBroker(id kafka.BrokerID, req kmsg.Request, timeout time.Duration, done func(time.Time, kmsg.Response, error)) {
	answer := func(resp kmsg.Response, err error) { done(time.Now(), resp, err) }
	b := n.Image().Broker(id)
	if b == nil {
		answer(nil, kerr.BrokerNotAvailable)
		return
	}
	to, ok := electionEndpoint(n.static, b)
	if !ok || n.security.noBrokers {
		answer(nil, unclean.ErrNoListener)
		return
	}
	why := forElections
	if req.Key() == int16(kmsg.WriteTxnMarkers) {
		why = forRepairs
	}
	n.peers.clients[why].Send(to, req, timeout, answer)
}

// electionEndpoint returns the address at which a controller asks a broker: its inter-broker
// listener. Kafka's controllers never connect to brokers, so their files often don't name it. In a
// cluster without security, any PLAINTEXT listener will do instead.
func electionEndpoint(c *config.Broker, b *metadata.Broker) (peer.Endpoint, bool) {
	const plaintext = "PLAINTEXT"
	protocol := cmp.Or(c.Protocols[c.InterBrokerListener], plaintext)
	if e, ok := b.Endpoint(c.InterBrokerListener); ok && e.Protocol == protocolNumbers[protocol] {
		return peer.Endpoint{Host: e.Host, Port: e.Port}, true
	}
	if c.InterBrokerProtocol == plaintext && protocol == plaintext && c.Protocols[c.ControllerListenerNames[0]] == plaintext {
		for _, e := range b.Endpoints {
			if e.Protocol == protocolNumbers[plaintext] {
				return peer.Endpoint{Host: e.Host, Port: e.Port}, true
			}
		}
	}
	return peer.Endpoint{}, false
}
