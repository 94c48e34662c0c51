package node

import (
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/observe/lagloop"
	"github.com/highwater/highwater/internal/observe/logging"
	"github.com/highwater/highwater/internal/security/audit"
)

// startLags lets the broker explain its groups' lag. The replicas must exist.
func (n *Node) startLags() {
	b, c := n.broker, n.broker.coordinators
	b.lags.Start(lagloop.Options{
		ID: n.id, Image: n.Image, Replicas: b.replicas, Remote: b.tiers.manager,
		Groups: c.groups, Transactions: c.txns, Shares: c.sharing, ShareStarts: c.shareStates.ReadSummary,
		Readers: n.clients.Readers, Log: logging.Named(n.log, logging.Groups),
		Send: func(id kafka.BrokerID, req kmsg.Request, timeout time.Duration, done func(kmsg.Response, error)) {
			if to, ok := n.brokerEndpoint(id); ok {
				n.peers.clients[forLagFacts].Send(to, req, timeout, done)
			} else {
				done(nil, kerr.BrokerNotAvailable)
			}
		},
	})
}

// quotingClients quotes the texts that could pass for further keys in a line about a group.
func quotingClients(note func(string, ...any)) func(string, ...any) {
	return func(msg string, args ...any) {
		for i := 1; i < len(args); i += 2 {
			if text, _ := args[i].(string); strings.Contains(text, "=") {
				args[i] = audit.Quoted(text)
			}
		}
		note(msg, args...)
	}
}
