package highwatertest_test

import (
	"context"
	"fmt"
	"log"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/highwater/highwater/highwatertest"
)

// A record survives the loss of its leader. In a test, Start(t, …) replaces New and Close.
func Example() {
	c, err := highwatertest.New(highwatertest.Nodes(3), highwatertest.Topic("orders", 1))
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	client, err := kgo.NewClient(kgo.SeedBrokers(c.Brokers()...))
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	ctx := context.Background()
	if err := client.ProduceSync(ctx, &kgo.Record{Topic: "orders", Value: []byte("one pizza")}).FirstErr(); err != nil {
		log.Fatal(err)
	}
	first := c.Leader("orders", 0)
	if err := c.Kill(first); err != nil {
		log.Fatal(err)
	}
	fmt.Println("another node leads:", c.Leader("orders", 0) != first)

	client.AddConsumeTopics("orders")
	fmt.Printf("%s\n", client.PollFetches(ctx).Records()[0].Value)
	// Output:
	// another node leads: true
	// one pizza
}

// Clients must log in with SASL/PLAIN.
func ExampleProperty() {
	c, err := highwatertest.New(
		highwatertest.Property("listener.security.protocol.map", "CLIENT:SASL_PLAINTEXT"),
		highwatertest.Property("sasl.enabled.mechanisms", "PLAIN"),
		highwatertest.Property("listener.name.client.plain.sasl.jaas.config",
			`org.apache.kafka.common.security.plain.PlainLoginModule required user_app="secret";`),
		highwatertest.Topic("prices", 1, highwatertest.Config("cleanup.policy", "compact")),
	)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	for _, password := range []string{"secret", "guess"} {
		client, err := kgo.NewClient(kgo.SeedBrokers(c.Brokers()...), kgo.SASL(plain.Auth{User: "app", Pass: password}.AsMechanism()))
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(password, client.Ping(context.Background()) == nil)
		client.Close()
	}
	// Output:
	// secret true
	// guess false
}
