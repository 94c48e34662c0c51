package client

import (
	"cmp"
	"context"
	"net"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Links contains connections for callers that ask all brokers at the same time, which Admin
// can't do. Only AskOnce is safe for concurrent use.
type Links struct {
	Admin   *Admin
	clients map[string]*kgo.Client // by address
}

// NewLinks creates links with the properties of a, which they then own.
func NewLinks(a *Admin) *Links { return &Links{a, map[string]*kgo.Client{}} }

// LinkTo returns the connection to an address, and creates it on first use.
func (l *Links) LinkTo(addr string) (*kgo.Broker, error) {
	if l.clients[addr] == nil {
		c, _, err := l.Admin.connect([]string{addr})
		if err != nil {
			return nil, err
		}
		l.clients[addr] = c
	}
	return l.clients[addr].SeedBrokers()[0], nil
}

// AskOnce sends a request without retries, and waits for request.timeout.ms at most.
func (l *Links) AskOnce(b *kgo.Broker, req kmsg.Request) (kmsg.Response, error) {
	return l.AskWithin(b, req, 0)
}

// Over returns AskOnce for one broker.
func (l *Links) Over(b *kgo.Broker) func(kmsg.Request) (kmsg.Response, error) {
	return func(req kmsg.Request) (kmsg.Response, error) { return l.AskOnce(b, req) }
}

// AskWithin is AskOnce with a shorter limit, unless that is 0.
func (l *Links) AskWithin(b *kgo.Broker, req kmsg.Request, limit time.Duration) (kmsg.Response, error) {
	limit = cmp.Or(limit, l.Admin.Config.Duration("request.timeout.ms"))
	ctx, cancel := context.WithTimeout(l.Admin.Context, limit)
	defer cancel()
	resp, err := b.Request(ctx, req)
	if err == context.DeadlineExceeded {
		err = silence(limit)
	}
	return resp, err
}

// silence is context.DeadlineExceeded in a user's words.
type silence time.Duration

func (s silence) Error() string { return "no answer within " + time.Duration(s).String() }
func (silence) Unwrap() error   { return context.DeadlineExceeded }

// Close closes the links and the admin client.
func (l *Links) Close() {
	for _, c := range l.clients {
		c.Close()
	}
	l.Admin.Close()
}

// JoinAddress returns host:port, with brackets around an IPv6 address.
func JoinAddress(host string, port int32) string {
	return net.JoinHostPort(host, strconv.Itoa(int(port)))
}
