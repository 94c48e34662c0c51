//go:build integration

package operations

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/test/peer"
)

func TestClients(t *testing.T) {
	c := started(t, 3, "transaction.state.log.num.partitions=1")
	c.createOrders()
	c.page("applications/failover").Once("hints.enable")

	producer := c.client(kgo.TransactionalID("checkout"), kgo.TransactionTimeout(15*time.Minute))
	c.check(producer.BeginTransaction())
	c.check(producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr())
	c.fillIn("--duration-filter 900000", "--duration-filter 1")
	page := c.page("runbooks/transaction-open", vary(`^checkout \d \d+`))
	page.Await("list", shows("Ongoing"))
	page.Await("find-hanging")
	page.Once("forceTerminate")
	page.Await("list", shows("Empty|CompleteAbort"))
}

func TestWhoUsesTheCluster(t *testing.T) {
	c := started(t, 1)
	c.create("orders", "1")
	c.create("payments", "1")
	ctx, stop := context.WithCancel(t.Context())
	var producer sync.WaitGroup
	defer producer.Wait()
	defer stop()
	importer, checkout := c.client(kgo.ClientID("nightly-importer")), c.client(kgo.ClientID("checkout"))
	producer.Go(func() {
		for ctx.Err() == nil {
			importer.ProduceSync(ctx, &kgo.Record{Topic: "orders", Value: make([]byte, 100_000)})
			checkout.ProduceSync(ctx, &kgo.Record{Topic: "payments"})
			time.Sleep(10 * time.Millisecond) // spares the disk
		}
	})
	page := c.page("operations/monitoring/clients", vary(`\S+ \S+ 1 \d+ .* 0 ms/s`), vary(`[\d.]+ [kM]?B/s`))
	page.Await("clients", shows("IDLE\nnightly-importer"))
	page.Await("--topic", shows("checkout"))
}

func TestConnections(t *testing.T) {
	c := started(t, 1)
	for range 200 {
		conn, err := net.Dial("tcp", c.addr(1))
		c.check(err)
		defer conn.Close()
	}
	c.page("runbooks/file-descriptors").Await("ss -Htn", vary(`^20\d`))
}

func TestCertificateAndLogin(t *testing.T) {
	c := newCluster(t)
	c.add(firstController)
	issue := func(days string) {
		c.run("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=node -keyout key -out cert -days " + days +
			" -addext subjectAltName=IP:$ON && cat key cert >/etc/highwater/node.pem")
	}
	c.configure(1, "listeners=PLAINTEXT://$ON:9092,CLIENT://$ON:9095",
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,CLIENT:SASL_SSL",
		"ssl.keystore.type=PEM", "ssl.keystore.location=/etc/highwater/node.pem", "sasl.enabled.mechanisms=SCRAM-SHA-512",
		"listener.name.client.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;")
	issue("10")
	c.format(1)
	c.start(1)
	c.fillIn("-connect b1.example.com:9092", fmt.Sprint("-connect ", host(1), ":", c.ports[3]))
	page := c.page("runbooks/certificate-expiring", vary(`notAfter=.* GMT`), vary(`CN ?= ?`))
	page.Once("openssl")
	issue("365")
	page.Await("openssl", shows(c.run("openssl x509 -in cert -noout -enddate")))

	c.run("highwater configs --alter --user shop --add-config 'SCRAM-SHA-512=[password=right]'")
	c.settle()
	c.run(`printf '%s\n' security.protocol=SASL_SSL ssl.truststore.type=PEM ssl.truststore.location=cert sasl.mechanism=SCRAM-SHA-512 \
		'sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="shop" password="wrong";' >shop.properties
		! highwater topics --bootstrap-server b1.example.com:9095 --command-config shop.properties --list`)
	c.page("runbooks/logins-failing").Await("grep", shows("Failed"), vary(`\.1:\d+`))
}

// A broker with one CPU has to compress the large batches of many producers.
func TestOverload(t *testing.T) {
	if testing.Short() {
		t.Skip("takes a whole core")
	}
	c := newCluster(t)
	c.add(firstController)
	c.nodes.Open(peer.Existing{Software: peer.Highwater, ID: 1, Home: c.home(1), Env: []string{"GOMAXPROCS=1"}})
	c.add(1)
	c.create("clicks", "1", "compression.type=gzip", "compression.gzip.level=9")
	value := make([]byte, 100_000)
	rand.Read(value)
	for i := range value {
		value[i] &= 3 // few different bytes make gzip search for long
	}
	ctx, stop := context.WithCancel(t.Context())
	var producers sync.WaitGroup
	defer producers.Wait()
	defer stop()
	for range 32 {
		client := c.client()
		producers.Go(func() {
			for ctx.Err() == nil {
				client.ProduceSync(ctx, &kgo.Record{Topic: "clicks", Value: value})
			}
		})
	}
	page := c.page("runbooks/overloaded")
	page.Await("doctor", fails, shows(`wait for the CPU \(`), vary(`\d+ now`), shows("lists all.:\n +shop"), vary(`[\d.]+ ([kM]?B|requests)/s`))
	stop()
	c.awaitHealth()
}
