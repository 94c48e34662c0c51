package clientconf

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/backoff"
	"github.com/highwater/highwater/internal/config"
)

var (
	hostPort = regexp.MustCompile(`^(?:[0-9a-zA-Z\-%._]*://)?\[?([0-9a-zA-Z\-%._:]*)\]?:([0-9]+)$`)
)

// Addresses validates a list of host:port addresses like Kafka's clients. key is the property
// containing the list.
func Addresses(key string, list []string) ([]string, error) {
	var out []string
	for _, s := range list {
		m := hostPort.FindStringSubmatch(s)
		if m == nil || m[1] == "" {
			return nil, configError("Invalid url in %s: %s", key, s)
		}
		port, err := strconv.Atoi(m[2])
		if err != nil || port > 65535 {
			return nil, configError("Invalid port in %s: %s", key, s)
		}
		out = append(out, net.JoinHostPort(m[1], m[2]))
	}
	if len(out) == 0 {
		return nil, configError("No resolvable bootstrap urls given in %s", key)
	}
	return out, nil
}

// ValidHostPorts reports whether s is a comma-separated list of host:port addresses. Some tools
// check --bootstrap-server this way before anything else.
func ValidHostPorts(s string) bool {
	for _, p := range strings.Split(s, ",") {
		if m := hostPort.FindStringSubmatch(strings.TrimSpace(p)); m == nil {
			return false
		}
	}
	return true
}

// Options returns the franz-go options that all kinds of clients share. If addrs is not nil, it
// overrides bootstrap.servers.
func (c *Config) Options(addrs []string) ([]kgo.Opt, error) {
	if addrs == nil {
		var err error
		if addrs, err = Addresses("bootstrap.servers", c.List("bootstrap.servers")); err != nil {
			return nil, err
		}
	}
	opts := []kgo.Opt{
		kgo.SeedBrokers(addrs...),
		kgo.ClientID(c.ClientID()),
		kgo.DisableClientMetrics(),
		kgo.MetadataMinAge(250 * time.Millisecond),
	}
	if d := c.Duration("socket.connection.setup.timeout.ms"); d > 0 {
		opts = append(opts, kgo.DialTimeout(d))
	}
	if d := c.Duration("metadata.max.age.ms"); d > time.Second {
		opts = append(opts, kgo.MetadataMaxAge(min(d, time.Hour)))
	}
	if d := c.Duration("connections.max.idle.ms"); d > time.Second {
		opts = append(opts, kgo.ConnIdleTimeout(min(d, 15*time.Minute)))
	}
	if d := c.Duration("request.timeout.ms"); d > 0 {
		opts = append(opts, kgo.RequestTimeoutOverhead(min(max(d, 100*time.Millisecond), 15*time.Minute)))
	}
	opts = append(opts, kgo.RetryBackoffFn(c.RetryBackoff()))
	secured, err := c.security()
	if _, described := err.(*config.Error); err != nil && !described {
		err = configError("%v", err)
	}
	return append(opts, secured...), err
}

// RetryBackoff returns the pause after n failures in a row.
func (c *Config) RetryBackoff() func(n int) time.Duration {
	lo, hi := c.Duration("retry.backoff.ms"), c.Duration("retry.backoff.max.ms")
	if lo <= 0 {
		lo = 10 * time.Millisecond // like the admin client's own retries; none would be a busy loop
	}
	b := backoff.Backoff{First: lo, Max: max(hi, lo)}
	return func(n int) time.Duration { return b.Pause(n - 1) }
}

// security returns the options for TLS and SASL.
func (c *Config) security() (opts []kgo.Opt, err error) {
	login, err := c.Login()
	if err != nil {
		return nil, err
	}
	if login.TLS != nil {
		opts = append(opts, kgo.Dialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
			host, _, err := net.SplitHostPort(addr)
			if err != nil {
				return nil, err
			}
			d := tls.Dialer{NetDialer: &net.Dialer{Timeout: c.Duration("socket.connection.setup.timeout.ms")}, Config: login.TLS().Client(host)}
			return d.DialContext(ctx, network, addr)
		}))
	}
	if login.SASL != nil {
		opts = append(opts, kgo.SASL(reporting{login.SASL}))
	}
	return opts, nil
}

// ClientID returns client.id. If it isn't set, ClientID returns the default name of Kafka's
// clients.
func (c *Config) ClientID() string {
	if id := c.Get("client.id"); id != "" {
		return id
	}
	switch c.kind {
	case Producer:
		return "producer-" + cmp.Or(c.Get("transactional.id"), "1")
	case Consumer:
		return "consumer-" + cmp.Or(c.Get("group.id"), "null") + "-" + cmp.Or(c.Get("group.instance.id"), "1")
	}
	return "adminclient-1"
}
