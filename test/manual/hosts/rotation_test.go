//go:build system

package hosts

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/manual"
)

const rotationGuide = "docs/operations/security/rotate.md"

// rotate renews all certificates, moves to a new authority and changes a password, while an
// application writes and reads, and others connect all the time.
func (s *site) rotate() {
	t, page := s.t, s.sh.Open(s.t, rotationGuide)
	do := func(part string) {
		t.Helper()
		s.sh.Must(t, manual.Block(t, rotationGuide, part))
	}
	l := s.startLoad()
	settle := func(authorities int) {
		t.Helper()
		s.awaitStores(authorities)
		l.awaitProgress()
	}
	renew := func(authorities int) {
		t.Helper()
		l.trust()
		do("--renew")
		settle(authorities)
	}
	renew(1)
	page.Await("doctor")

	do("openssl req")
	renew(2)
	do("mv new-ca.key")
	renew(2)
	do("mv new-ca.pem")
	renew(1)

	l.changePassword(func() { do("shop.password") })
	l.awaitProgress()
	page.Done()

	// A controller refuses a certificate of the old authority, on all of its ports.
	const install = "ssh c2.example.com install -m 600 -o highwater /dev/stdin /etc/highwater/node.pem"
	s.sh.Must(t, `mkdir stale; cp cluster/cluster.json stale; cp -r cluster/prometheus cluster/admin.properties stale
		cp old-ca.pem stale/ca.pem; cp old-ca.key stale/ca.key
		highwater init --out stale --controllers c2.example.com
		`+install+" < stale/c2.example.com/node.pem")
	s.await("! highwater doctor", `refuse a changed TLS store: CONTROLLER of node 102, http of node 102\nThe reason: .*unknown authority`)
	settle(1)
	s.sh.Must(t, install+" < cluster/c2.example.com/node.pem")
	s.await("highwater doctor", inSync)
	l.finish()

	// Open connections would hide a node that still shows its old certificate to the others.
	for _, host := range []string{"c3.example.com", "b1.example.com"} {
		s.sh.Must(t, "ssh "+host+" 'systemctl stop highwater; systemctl start highwater'")
	}
	s.await("highwater doctor", inSync)
}

// awaitStores waits until each port shows its host's certificate, and the ports for nodes name so
// many authorities.
func (s *site) awaitStores(authorities int) {
	s.t.Helper()
	for i, host := range names[:6] {
		file := filepath.Join(s.sh.Dir, "cluster", host, "node.pem")
		pair, err := tls.LoadX509KeyPair(file, file)
		if err != nil {
			s.t.Fatal(err)
		}
		ports := []string{":9093", ":9404"}
		if i < 3 {
			ports = []string{":9094", ":9092", ":9404"}
		}
		for _, port := range ports {
			wait.For(s.t, "the stores of "+host+port, func() error {
				named := authorities // only a port for nodes asks for a certificate
				c, err := tls.Dial("tcp", host+port, &tls.Config{
					InsecureSkipVerify: true,
					GetClientCertificate: func(r *tls.CertificateRequestInfo) (*tls.Certificate, error) {
						named = len(r.AcceptableCAs)
						return &pair, nil
					},
				})
				if err != nil {
					return err
				}
				defer c.Close()
				if same := c.ConnectionState().PeerCertificates[0].Equal(pair.Leaf); !same || named != authorities {
					return fmt.Errorf("it has the host's certificate: %v, and %d authorities", same, named)
				}
				return nil
			})
		}
	}
}

// load is the application shop, and an administrator who logs in again and again.
type load struct {
	*site
	brokers []string
	roots   atomic.Pointer[x509.CertPool]

	// mu delays the new logins of shop while its password changes. Its connections go on.
	mu       sync.RWMutex
	password string

	written, read, logins atomic.Int64
	failed                atomic.Bool
	stop                  func()
}

func (s *site) startLoad() *load {
	l := &load{site: s, password: s.read("shop.password")}
	l.trust()
	for _, host := range names[:3] {
		l.brokers = append(l.brokers, host+":9092")
	}
	shop := l.client(l.brokers, func(context.Context) (scram.Auth, error) {
		l.mu.RLock()
		defer l.mu.RUnlock()
		return scram.Auth{User: "shop", Pass: l.password}, nil
	}, kgo.ConsumerGroup("shop"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit(), kgo.SessionTimeout(wait.Patience), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	admin := s.read("cluster/admin.password")

	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	l.stop = sync.OnceFunc(func() { cancel(); running.Wait(); shop.Close() })
	s.t.Cleanup(l.stop)
	repeat := func(what string, every time.Duration, step func() error) {
		running.Go(func() {
			for range time.Tick(every) {
				err := step()
				if ctx.Err() != nil {
					return
				}
				if err != nil {
					s.t.Errorf("%s: %v", what, err)
					l.failed.Store(true)
					return
				}
			}
		})
	}
	repeat("write", 10*time.Millisecond, func() error {
		err := shop.ProduceSync(ctx, &kgo.Record{Topic: "orders", Value: []byte("load")}).FirstErr()
		if err == nil {
			l.written.Add(1)
		}
		return err
	})
	repeat("read and commit", 50*time.Millisecond, func() error {
		fetches := shop.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		l.read.Add(int64(fetches.NumRecords()))
		return shop.CommitUncommittedOffsets(ctx)
	})
	repeat("log in", 100*time.Millisecond, func() error {
		err := l.logIn(ctx, l.brokers[l.logins.Load()%3], "admin", admin)
		l.logins.Add(1)
		return err
	})
	l.awaitProgress()
	return l
}

// trust gives the clients the present ca.pem.
func (l *load) trust() {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(l.site.read("cluster/ca.pem")))
	l.roots.Store(roots)
}

func (l *load) client(brokers []string, auth func(context.Context) (scram.Auth, error), more ...kgo.Opt) *kgo.Client {
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := (&tls.Dialer{Config: &tls.Config{RootCAs: l.roots.Load()}}).DialContext(ctx, network, address)
		if errors.As(err, new(*tls.CertificateVerificationError)) { // a retry could hide it
			l.t.Errorf("connect to %s: %v", address, err)
		}
		return c, err
	}
	cl, err := kgo.NewClient(append(more, kgo.SeedBrokers(brokers...), kgo.Dialer(dial), kgo.SASL(scram.Sha512(auth)),
		kgo.RequestTimeoutOverhead(wait.Patience), kgo.RetryTimeout(wait.Patience))...)
	if err != nil {
		panic(err) // the options are constant, and this may be another goroutine than the test's
	}
	return cl
}

// logIn sends one request on a new connection, without a retry.
func (l *load) logIn(ctx context.Context, broker, user, password string) error {
	cl := l.client([]string{broker}, func(context.Context) (scram.Auth, error) { return scram.Auth{User: user, Pass: password}, nil })
	defer cl.Close()
	_, err := cl.SeedBrokers()[0].Request(ctx, kmsg.NewPtrMetadataRequest())
	return err
}

// changePassword gives shop its new password once all brokers know that.
func (l *load) changePassword(change func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change()
	old := l.password
	l.password = l.site.read("shop.password")
	for _, broker := range l.brokers {
		wait.For(l.t, "the new password on "+broker, func() error { return l.logIn(l.t.Context(), broker, "shop", l.password) })
		if l.logIn(l.t.Context(), broker, "shop", old) == nil {
			l.t.Errorf("%s accepts the old password", broker)
		}
	}
}

// awaitProgress waits for records in all partitions, and for a new connection to each broker.
func (l *load) awaitProgress() {
	l.t.Helper()
	written, logins := l.written.Load(), l.logins.Load()
	wait.For(l.t, "the load's progress", func() error {
		if !l.failed.Load() && (l.written.Load() < written+6 || l.read.Load() < written+6 || l.logins.Load() < logins+4) {
			return fmt.Errorf("%d written, %d read, %d logins", l.written.Load(), l.read.Load(), l.logins.Load())
		}
		return nil
	})
	if l.failed.Load() {
		l.t.FailNow()
	}
}

func (l *load) finish() {
	l.awaitProgress()
	l.stop()
	l.t.Logf("%d records written, %d read, %d new connections", l.written.Load(), l.read.Load(), l.logins.Load())
}
