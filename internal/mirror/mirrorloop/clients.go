package mirrorloop

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/client/clientconf"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/mirror"
)

// defaults contains the client properties whose defaults differ from those of Kafka's clients.
var defaults = map[clientconf.Kind]map[string]string{
	clientconf.Consumer: {
		"auto.offset.reset": "earliest",
		// Memory holds two responses of each broker: the one being written, and the next.
		"fetch.max.bytes": "4194304",
	},
}

// settings returns the validated properties of a client. role becomes part of its client.id.
func settings(kind clientconf.Kind, c mirror.Client, role string) (*clientconf.Config, error) {
	values := c.Values()
	for name, value := range defaults[kind] {
		if _, given := values[name]; !given {
			values[name] = value
		}
	}
	if id := values["client.id"]; id != "" {
		role = id + "|" + role
	}
	values["client.id"] = role
	for name := range values {
		if !mirror.HasEffect(string(kind), name) {
			delete(values, name)
		}
	}
	return clientconf.New(kind, values)
}

// connect creates a client for the cluster with an alias.
func (f *flow) connect(alias string, conf *clientconf.Config, more ...kgo.Opt) (*cluster, error) {
	conf.LogTo(f.log.With("cluster", alias))
	options := conf.Options
	if conf.Kind() == clientconf.Consumer {
		options = func([]string) ([]kgo.Opt, error) { return conf.ConsumerOptions() }
	}
	opts, err := options(nil)
	if err != nil {
		return nil, fmt.Errorf("cluster %s: %w", alias, err)
	}
	opts = append(opts, kgo.SoftwareNameAndVersion("highwater", kafka.Release), kgo.WithHooks(connectHook{f, alias}), kgo.MetadataMinAge(50*time.Millisecond))
	c := &cluster{alias: alias, conf: conf}
	opts = append(opts, kgo.WithHooks(&c.disconnects))
	if c.Client, err = kgo.NewClient(append(opts, more...)...); err != nil {
		return nil, fmt.Errorf("cluster %s: %w", alias, err)
	}
	return c, nil
}

func (f *flow) openClients() (err error) {
	open := func(alias string, kind clientconf.Kind, c mirror.Client, role string, more ...kgo.Opt) (made *cluster) {
		var conf *clientconf.Config
		if err == nil {
			conf, err = settings(kind, c, f.String()+role)
		}
		if err == nil {
			made, err = f.connect(alias, conf, more...)
		}
		return made
	}
	// With one request in flight, retries keep the order without a producer id.
	plain := []kgo.Opt{kgo.DisableIdempotentWrite(), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RecordPartitioner(kgo.StickyKeyPartitioner(nil)),
		kgo.RecordDeliveryTimeout(time.Minute)}
	f.worker = open(f.Target, clientconf.Admin, f.Clients.Worker, "")
	f.target = open(f.Target, clientconf.Admin, f.Clients.TargetAdmin, "|target-admin")
	f.writer = open(f.Target, clientconf.Producer, f.Clients.Producer, "|writer", append(plain, kgo.ProducerLinger(0))...)
	if f.Clients.SourceAdmin["bootstrap.servers"].Value == "" {
		return err // the flow only writes heartbeats
	}
	f.source = open(f.Source, clientconf.Admin, f.Clients.SourceAdmin, "|source-admin")
	f.reader = open(f.Source, clientconf.Consumer, f.Clients.Consumer, "|reader")
	home := f.syncsAdmin()
	if err != nil {
		return err
	}
	f.syncReader = open(home.alias, clientconf.Consumer, f.Clients.SyncReader, "|offset-syncs-consumer")
	f.syncWriter = open(home.alias, clientconf.Producer, f.Clients.SyncWriter, "|offset-syncs-producer",
		append(plain, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(50*time.Millisecond), kgo.MaxBufferedRecords(20000))...)
	return err
}

// syncsAdmin returns the admin client of the cluster that has the offset syncs.
func (f *flow) syncsAdmin() *cluster {
	if f.SyncsOnTarget {
		return f.target
	}
	return f.source
}

func (f *flow) close() {
	for _, c := range []*cluster{f.source, f.target, f.worker, f.writer, f.reader, f.syncReader, f.syncWriter} {
		if c != nil {
			c.Close()
		}
	}
}

// connectHook logs the failures of connections, which franz-go retries without a word.
type connectHook struct {
	flow  *flow
	alias string
}

// OnBrokerConnect implements kgo.HookBrokerConnect.
func (h connectHook) OnBrokerConnect(meta kgo.BrokerMetadata, _ time.Duration, _ net.Conn, err error) {
	addr := client.JoinAddress(meta.Host, meta.Port)
	if err != nil && !errors.Is(err, context.Canceled) && !errors.Is(err, kgo.ErrClientClosed) && h.flow.logLimiter.due(addr) {
		h.flow.log.Warn("could not connect to a broker", "cluster", h.alias, "address", addr, "error", err)
	}
}

// traffic counts the bytes that a client reads and writes.
type traffic struct{ read, written atomic.Int64 }

// OnBrokerE2E implements kgo.HookBrokerE2E.
func (t *traffic) OnBrokerE2E(_ kgo.BrokerMetadata, _ int16, e kgo.BrokerE2E) {
	t.read.Add(int64(e.BytesRead))
	t.written.Add(int64(e.BytesWritten))
}

// Checker validates the properties of clients for mirror.Load.
type Checker struct{}

// Names implements mirror.ClientChecker.
func (Checker) Names(kind string) []string { return clientconf.Kind(kind).Names() }

// Value implements mirror.ClientChecker.
func (Checker) Value(kind, name, value string) error {
	_, err := clientconf.New(clientconf.Kind(kind), map[string]string{name: value})
	return err
}

// Connection implements mirror.ClientChecker.
func (Checker) Connection(kind string, c mirror.Client) error {
	conf, err := settings(clientconf.Kind(kind), c, "check")
	if err == nil {
		_, err = conf.Options(nil)
	}
	return err
}
