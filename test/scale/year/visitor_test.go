//go:build integration

package year

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/highwater/highwater/internal/testkit/wait"
)

// visitor is an application that runs once. It has its own topic, transactional id, client id,
// user, quota and address. Its number decides how it behaves, and the behaviours repeat every week.
type visitor int

const visitorsPerDay = 6

func visitorsOf(day int) (all []visitor) {
	for i := range visitorsPerDay {
		all = append(all, visitor(day*visitorsPerDay+i))
	}
	return all
}

func (v visitor) name() string          { return fmt.Sprintf("visitor-%05d", int(v)) }
func (v visitor) inShareGroup() bool    { return v%3 == 0 }
func (v visitor) inConsumerGroup() bool { return v%3 == 1 } // the others are in classic groups
func (v visitor) hasOwnGroup() bool     { return v%2 == 1 }
func (v visitor) isKilled() bool        { return v%7 == 0 }
func (v visitor) losesHost() bool       { return v%7 == 1 || v%7 == 2 }
func (v visitor) isStatic() bool        { return v%7 == 2 || v%7 == 3 }
func (v visitor) isSecure() bool        { return v%7%2 == 0 }

func (v visitor) groupOptions() []kgo.Opt {
	group := fmt.Sprint("lasting-", int(v%3))
	if v.hasOwnGroup() {
		group = v.name()
	}
	if v.inShareGroup() {
		return []kgo.Opt{kgo.ShareGroup(group), kgo.ConsumeTopics(v.name())}
	}
	options := []kgo.Opt{kgo.ConsumerGroup(group), kgo.ConsumeTopics(v.name(), compacted), kgo.DisableAutoCommit()}
	if v.inConsumerGroup() {
		options = append(options, kgo.ServerSideBalancer(), kgo.Balancers(kgo.StickyBalancer()))
	}
	if v.isStatic() {
		options = append(options, kgo.InstanceID(v.name()))
	}
	return options
}

// admit creates what a visitor needs.
func (s *site) admit(v visitor) {
	s.alterUser(nil, []kadm.UpsertSCRAM{{User: v.name(), Password: v.name(), Mechanism: kadm.ScramSha256, Iterations: 4096}})
	s.alterQuota(v, kadm.AlterClientQuotaOp{Key: "producer_byte_rate", Value: 1e8})
	s.createTopic(v.name(), 2, nil)
}

// visit runs a visitor. One that crashes leaves its transaction open, and stays in its group.
func (s *site) visit(v visitor, mayCrash bool) {
	t := s.t
	ctx, cancel := context.WithTimeout(t.Context(), wait.Patience)
	defer cancel()
	h := &host{address: net.IPv4(127, 1, byte(v/250), byte(v%250+1)), open: map[net.Conn]bool{}}
	options := append(v.groupOptions(), kgo.WithContext(ctx), kgo.Dialer(h.dial), kgo.ClientID(v.name()), kgo.SoftwareNameAndVersion(v.name(), "1"),
		kgo.TransactionalID(v.name()), kgo.TransactionTimeout(wait.Patience), kgo.FetchMaxWait(time.Second))
	if v.isSecure() {
		h.tls = s.clientTLS()
		options = append(options, kgo.SeedBrokers(s.members[0].secure), kgo.SASL(scram.Auth{User: v.name(), Pass: v.name()}.AsSha256Mechanism()))
	}
	cl := s.connect(options...)
	defer cl.Close()

	must(t, cl.BeginTransaction())
	own := &kgo.Record{Topic: compacted, Key: []byte(v.name()), Value: []byte("here")}
	records := append(s.writeAll(cl), own)
	must(t, cl.ProduceSync(ctx, own).FirstErr())
	for found := false; !found; { // a share group skips what was written before it has begun
		must(t, cl.ProduceSync(ctx, &kgo.Record{Topic: v.name(), Value: []byte(v.name())}).FirstErr())
		poll, stop := context.WithTimeout(ctx, 3*time.Second)
		cl.PollFetches(poll).EachRecord(func(r *kgo.Record) { found = found || string(r.Value) == v.name() })
		stop()
	}
	if !v.inShareGroup() {
		must(t, cl.CommitUncommittedOffsets(ctx))
	}
	switch {
	case mayCrash && v.isKilled():
		for _, conn := range h.fail() {
			conn.Close()
		}
		cancel()
	case mayCrash && v.losesHost():
		s.abandoned = append(s.abandoned, h.fail()...)
		cancel()
	default:
		must(t, cl.EndTransaction(ctx, kgo.TryCommit))
		s.ledger.add(records...)
	}
}

// dismiss deletes what would never expire by itself.
func (s *site) dismiss(v visitor) {
	t := s.t
	_, err := s.admin.DeleteTopic(t.Context(), v.name())
	must(t, err)
	s.alterQuota(v, kadm.AlterClientQuotaOp{Key: "producer_byte_rate", Remove: true})
	s.alterUser([]kadm.DeleteSCRAM{{User: v.name(), Mechanism: kadm.ScramSha256}}, nil)
	if v.inShareGroup() && v.hasOwnGroup() {
		_, err := s.admin.DeleteGroup(t.Context(), v.name())
		must(t, err)
	}
	tombstone := &kgo.Record{Topic: compacted, Key: []byte(v.name())}
	must(t, s.writer.BeginTransaction())
	must(t, s.writer.ProduceSync(t.Context(), tombstone).FirstErr())
	must(t, s.writer.EndTransaction(t.Context(), kgo.TryCommit))
	s.ledger.add(tombstone)
}

func (s *site) alterUser(remove []kadm.DeleteSCRAM, add []kadm.UpsertSCRAM) {
	s.t.Helper()
	results, err := s.admin.AlterUserSCRAMs(s.t.Context(), remove, add)
	must(s.t, err)
	must(s.t, results.Error())
}

func (s *site) alterQuota(v visitor, op kadm.AlterClientQuotaOp) {
	s.t.Helper()
	entity := kadm.ClientQuotaEntity{{Type: "client-id", Name: new(v.name())}}
	if v.isSecure() {
		entity[0].Type = "user"
	}
	results, err := s.admin.AlterClientQuotas(s.t.Context(), []kadm.AlterClientQuotaEntry{{Entity: entity, Ops: []kadm.AlterClientQuotaOp{op}}})
	must(s.t, err)
	must(s.t, results[0].Err)
}

// host is a visitor's machine. Once it has failed, the nodes hear nothing from it.
type host struct {
	address net.IP
	tls     *tls.Config // may be nil

	mu   sync.Mutex
	open map[net.Conn]bool // the client's sockets; nil after the failure
}

func (h *host) dial(ctx context.Context, network, address string) (net.Conn, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.open == nil {
		return nil, net.ErrClosed
	}
	socket, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: h.address}}).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	h.open[socket] = true
	if h.tls != nil {
		return tls.Client(hostConn{socket, h}, h.tls), nil
	}
	return hostConn{socket, h}, nil
}

// fail takes the sockets away from the client.
func (h *host) fail() (sockets []net.Conn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for socket := range h.open {
		sockets = append(sockets, socket)
	}
	h.open = nil
	return sockets
}

type hostConn struct {
	net.Conn
	host *host
}

func (c hostConn) Write(p []byte) (int, error) {
	c.host.mu.Lock()
	open := c.host.open[c.Conn]
	c.host.mu.Unlock()
	if !open {
		return 0, net.ErrClosed
	}
	return c.Conn.Write(p)
}

func (c hostConn) Close() error {
	c.host.mu.Lock()
	defer c.host.mu.Unlock()
	if !c.host.open[c.Conn] {
		return c.SetDeadline(time.Now()) // only ends the client's reads
	}
	delete(c.host.open, c.Conn)
	return c.Conn.Close()
}
