package cli

import (
	"context"
	"net"
	"strconv"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// brokerLinks contains connections for tools that ask all brokers at the same time, which admin
// can't do. Only askOnce is safe for concurrent use.
type brokerLinks struct {
	admin   *admin
	clients map[string]*kgo.Client // by address
}

func newBrokerLinks(a *admin) *brokerLinks { return &brokerLinks{a, map[string]*kgo.Client{}} }

func (l *brokerLinks) linkTo(addr string) (*kgo.Broker, error) {
	if l.clients[addr] == nil {
		c, _, err := l.admin.connect([]string{addr})
		if err != nil {
			return nil, err
		}
		l.clients[addr] = c
	}
	return l.clients[addr].SeedBrokers()[0], nil
}

// askOnce sends a request without retries, and waits for request.timeout.ms at most.
func (l *brokerLinks) askOnce(b *kgo.Broker, req kmsg.Request) (kmsg.Response, error) {
	ctx, cancel := context.WithTimeout(l.admin.ctx, l.admin.conf.Duration("request.timeout.ms"))
	defer cancel()
	return b.Request(ctx, req)
}

// close closes the links and the admin client.
func (l *brokerLinks) close() {
	for _, c := range l.clients {
		c.Close()
	}
	l.admin.Close()
}

func joinAddress(host string, port int32) string {
	return net.JoinHostPort(host, strconv.Itoa(int(port)))
}
