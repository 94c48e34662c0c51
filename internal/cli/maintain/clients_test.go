package maintain

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/highwater/highwater/highwatertest"
	"github.com/highwater/highwater/internal/cli/admin"
	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
	"github.com/highwater/highwater/internal/testkit/wait"
)

func application(t *testing.T, addr, id string, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	cl, err := kgo.NewClient(append(options, kgo.SeedBrokers(addr), kgo.ClientID(id), kgo.DisableClientMetrics(), kgo.UnknownTopicRetries(-1))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	return cl
}

func writeOne(t *testing.T, cl *kgo.Client, topic string) {
	t.Helper()
	if err := cl.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Value: []byte("x")}).FirstErr(); err != nil {
		t.Fatal(err)
	}
}

func TestClients(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t, "share.coordinator.state.topic.replication.factor=1", "share.coordinator.state.topic.min.isr=1", "share.coordinator.state.topic.num.partitions=1")
	v.Create("orders")
	v.Create("quiet")
	v.Create("tiny", "max.message.bytes=20")
	const id = "im\x1b[2J\n\u009bporter"
	writer := application(t, v.Addr, id, kgo.SoftwareNameAndVersion("shop", "1.2"))
	writeOne(t, writer, "orders")
	if writer.ProduceSync(t.Context(), &kgo.Record{Topic: "tiny"}).FirstErr() == nil {
		t.Fatal("the record fits")
	}
	writer.Close()
	application(t, v.Addr, "idler", kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("quiet"), kgo.FetchMaxWait(100*time.Millisecond))
	sharer := application(t, v.Addr, "sharer", kgo.ShareGroup("workers"), kgo.ConsumeTopics("quiet"), kgo.FetchMaxWait(100*time.Millisecond))
	go sharer.PollFetches(context.Background()) // Close ends it

	f := func(args, unwanted string, wanted ...string) {
		t.Helper()
		for _, want := range wanted {
			if out := v.Await(want, RunClients, strings.Fields(args)...); strings.Contains(out, unwanted) {
				t.Errorf("%s shows %q:\n%s", args, unwanted, out)
			}
		}
	}
	f("--group billing", "sharer", "idler", "reads: quiet", "groups: billing")
	f("--group workers", "idler", "reads: quiet", "groups: workers")
	f("--topic orders", "idler", `"im\x1b[2J\n\u009bporter"`, "shop/1.2", "writes: orders", "last error: MESSAGE_TOO_LARGE")
	f("--topic quiet --user ANONYMOUS --broker 1", "porter", "idler", "sharer")
	f("--user ann", "idler", "No client matches")
	f("--broker 9", "idler", "has no broker 9")

	var got clusterview.Clients
	out := v.Await(`"connections": 0`, RunClients, "--topic", "orders", "--json")
	if err := json.Unmarshal([]byte(out), &got); err != nil || got.Clients[0].ClientID != id || got.Clients[0].Writes[0].Bytes == 0 || strings.Contains(out, "\u009b") {
		t.Errorf("%v: %q", err, out)
	}
	v.AddBroker(2).Fence()
	f("", "no broker could", "Broker 2 couldn't answer, so its clients are missing: it is down", "idler")
}

func TestClientsObeyACLs(t *testing.T) {
	t.Parallel()
	v := clitest.StartSecured(t)
	allow := func(what string) {
		v.Until("admin", admin.RunACLs, "--add --allow-principal User:ops --operation Describe "+what, "Adding")
	}
	v.Until("admin", admin.RunTopics, "--create --topic secret-topic", "Created")
	login := kgo.SASL(plain.Auth{User: "admin", Pass: "p"}.AsMechanism())
	writeOne(t, application(t, v.Addr, "payroll", login, kgo.ConsumerGroup("secret-group"), kgo.ConsumeTopics("secret-topic")), "secret-topic")
	v.Until("admin", RunClients, "--group secret-group", "reads: secret-topic")

	v.Until("ops", RunClients, "", "needs Describe on the cluster")
	allow("--cluster")
	if out := v.Until("ops", RunClients, "--json", "payroll"); strings.Contains(out, "secret") {
		t.Error(out)
	}
	v.Until("ops", RunClients, "--topic secret-topic", "needs Describe on the topic")
	v.Until("ops", RunClients, "--group secret-group", "needs Describe on the group")
	allow("--topic secret-topic --group secret-group")
	v.Until("ops", RunClients, "--group secret-group --user admin", "writes: secret-topic")
}

func TestDoctorNamesOldClients(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t)
	send := func(id string, version int16) {
		conn, err := net.Dial("tcp", v.Addr)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := conn.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID(id)).AppendRequest(nil, &kmsg.FetchRequest{Version: version, ReplicaID: -1}, 1)); err != nil {
			t.Fatal(err)
		}
		_, _ = io.ReadFull(conn, make([]byte, 4)) // a response, or the refusal
	}
	send("appliance", 2)
	send("future", 99)
	v.Await("would refuse: appliance (User:ANONYMOUS at ", RunDoctor)
	v.Await("protocol version: future (", RunDoctor)
	v.Await("All replicas and controllers are in sync", RunDoctor)
	v.Await(`old versions: "Fetch version 2"`, RunClients, "--old")
	v.Await(`refused versions: "Fetch version 99"`, RunClients, "--old")
}

// Only one of the two brokers is the group's coordinator.
func TestGroupIsFoundOnEveryBroker(t *testing.T) {
	t.Parallel()
	cluster := highwatertest.Start(t, highwatertest.Nodes(2), highwatertest.Topic("t", 2))
	v := &clitest.Node{T: t, Addr: cluster.Brokers()[0]}
	application(t, v.Addr, "member", kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"), kgo.FetchMaxWait(100*time.Millisecond))
	for partition := range int32(2) {
		wait.Until(t, "the leader's part shows", func() bool {
			_, out := v.Run(t.Context(), RunClients, nil, "--group", "g", "--broker", strconv.Itoa(cluster.Leader("t", partition)))
			return strings.Contains(out, "reads: t")
		})
	}
}

func TestClientsLeavesOutBrokers(t *testing.T) {
	v := clitest.Start(t)
	v.Create("t")
	c, err := kgo.NewClient(kgo.SeedBrokers(v.Addr), kgo.ClientID("1"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.Ping(t.Context()); err != nil {
		t.Fatal(err)
	}
	v.Await("\n1 ", RunClients, "--followers")
	if out := v.Expect("", RunClients); strings.Contains(out, "\n1 ") {
		t.Errorf("printed\n%s", out)
	}
	c.Produce(t.Context(), &kgo.Record{Topic: "t"}, nil)
	v.Await("\n1 ", RunClients)
}

// Under the default client id of the tools, replica-verification would count as the reader of each
// group whose offsets a tool has reset.
func TestVerificationHasItsOwnClientID(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t)
	v.Create("orders")
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() {
		args := []string{"--broker-list", v.Addr, "--max-wait-ms", "10"}
		admin.RunReplicaVerification(&tool.Env{Name: "kafka-test", Args: args, Stdout: io.Discard, Stderr: io.Discard, Context: ctx, Stoppable: func() {}})
	})
	v.Await("replica-verification", RunClients, "--topic", "orders")
}
