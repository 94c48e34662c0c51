//go:build integration

package logs

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

const secret = "hunter2"

var withACLs = []string{"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found=true"}

// site is one node. Only what it has logged since the last incident counts.
type site struct {
	*testing.T
	peer.Node
	cluster *peer.Cluster
	mark    int
}

func start(t *testing.T, software peer.Software, properties ...string) *site {
	c := peer.NewCluster(t, 1, peer.Options{Software: software, Properties: append(slices.Concat(withACLs, properties),
		"super.users=User:ANONYMOUS", "offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1", "share.coordinator.state.topic.num.partitions=1")})
	c.Start()
	c.Settle()
	return &site{T: t, Node: c.Nodes[0], cluster: c}
}

// tool runs one of Highwater's tools, also against Kafka.
func tool(n peer.Node, command string) error {
	args := strings.Fields(command)
	cmd := peer.Tool(peer.Highwater, args[0], append([]string{"--bootstrap-server", n.Addr()}, args[1:]...)...)
	cmd.Stdin = strings.NewReader(strings.Repeat(secret, 500) + "\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", command, err, out)
	}
	return nil
}

func (s *site) run(command string) *site {
	s.Helper()
	s.mark = len(s.Output())
	must.Succeed(s.T, tool(s.Node, command))
	s.cluster.Settle()
	return s
}

// fail runs a command that the node refuses. With acks=0, the tool never learns of that.
func (s *site) fail(command string) *site {
	s.mark = len(s.Output())
	_ = tool(s.Node, command)
	return s
}

func (s *site) file(text string) string {
	path := filepath.Join(s.TempDir(), "input.json")
	must.Succeed(s.T, os.WriteFile(path, []byte(text), 0o644))
	return path
}

func (s *site) lines(facts ...string) []string {
	return slices.DeleteFunc(strings.Split(s.Output()[s.mark:], "\n"), func(line string) bool {
		return slices.ContainsFunc(facts, func(fact string) bool { return !strings.Contains(strings.ToLower(line), strings.ToLower(fact)) })
	})
}

// both waits for a line with all of the facts, whichever software runs.
func (s *site) both(facts ...string) *site {
	s.Helper()
	wait.For(s.T, fmt.Sprint("a line with ", facts), func() error {
		if len(s.lines(facts...)) == 0 {
			return fmt.Errorf("the log has:\n%s", s.Output()[s.mark:])
		}
		return nil
	})
	s.Log(s.lines(facts...)[0])
	return s
}

// change expects exactly one line with a text and its author in Highwater's log.
func (s *site) change(text string) *site {
	s.Helper()
	if s.Software() == peer.Highwater {
		s.both(text, `principal="User:ANONYMOUS" address="127.0.0.1" client="`)
		if found := s.lines(text); len(found) != 1 {
			s.Errorf("want one line, got %q", found)
		}
	}
	return s
}

func (s *site) never(facts ...string) {
	s.Helper()
	s.mark = 0
	if found := s.lines(facts...); len(found) > 0 {
		s.Errorf("the log has %q", found)
	}
}

func TestIncidents(t *testing.T) {
	t.Parallel()
	t.Run("highwater", func(t *testing.T) { incidents(start(t, peer.Highwater)) })
	if !testing.Short() {
		t.Run("kafka", func(t *testing.T) { incidents(start(t, peer.Kafka)) })
	}
}

func incidents(s *site) {
	s.both("incarnation", "127.0.0.1", strings.Split(s.Addr(), ":")[1])
	dry := peer.CreateTopics(peer.NewTopic("rehearsal", 1, 1))
	dry.ValidateOnly = true
	_, err := s.cluster.Client().Request(s.Context(), dry)
	must.Succeed(s.T, err)
	s.fail("topics --create --topic too-wide --replication-factor 3").both("too-wide", "INVALID_REPLICATION_FACTOR")
	s.run("topics --create --topic orders").both("orders", "replicas").change(`create-topic topic="orders" key="partitions" old="(none)" new="1"`)

	s.run("console-producer --topic orders")
	s.run("consumer-groups --group billing --topic orders --reset-offsets --to-offset 1 --execute")
	s.run("consumer-groups --group billing --topic orders --reset-offsets --to-offset 0 --execute").
		change(`reset-offsets group="billing" partition="orders-0" old="1" new="0"`)
	s.run("consumer-groups --group billing --topic orders --delete-offsets").change(`delete-offsets group="billing" partition="orders-0" old="0" new="(none)"`)
	s.run("consumer-groups --group audit --topic orders --reset-offsets --to-offset 1 --execute")
	s.run("consumer-groups --group audit --delete").both("audit").change(`delete-group group="audit"`)
	s.run("share-groups --group workers --topic orders --reset-offsets --to-latest --execute").change(`reset-offsets group="workers" partition="orders-0" new="1"`)
	s.run("share-groups --group workers --topic orders --delete-offsets").change(`delete-offsets group="workers" partition="orders-0"`)
	s.run("delete-records --offset-json-file "+s.file(`{"version":1,"partitions":[{"topic":"orders","partition":0,"offset":1}]}`)).
		both("orders-0", "delete").change(`delete-records partition="orders-0" old="0" new="1"`)

	producer := s.cluster.Client(kgo.TransactionalID("checkout"), kgo.TransactionTimeout(wait.Patience))
	must.Succeed(s.T, producer.BeginTransaction())
	must.Succeed(s.T, producer.ProduceSync(s.Context(), &kgo.Record{Topic: "orders"}).FirstErr())
	s.both("checkout", "producerId", "epoch")
	s.run("transactions abort --topic orders --partition 0 --start-offset 1").change("abort-transaction producer=")

	s.run("topics --alter --topic orders --partitions 3").both("orders", "replicas").change(`add-partitions topic="orders" key="partitions" old="1" new="3"`)
	s.run("configs --alter --topic orders --add-config retention.ms=7654321").both("orders", "retention.ms", "7654321")
	s.run("configs --alter --topic orders --delete-config retention.ms").both("orders", "retention.ms").change(`old="7654321" new="(none)"`)
	s.run("configs --alter --broker-defaults --add-config log.retention.ms=86400001").both("log.retention.ms", "86400001").change("alter-config")
	s.run("configs --alter --group billing --add-config consumer.session.timeout.ms=50000").both("billing", "50000").change(`alter-config group="billing"`)
	s.run("configs --alter --broker 1 --add-config plugin.licence="+secret).both("plugin.licence", "[hidden]").change(`alter-config broker="1"`)
	if s.Software() == peer.Highwater {
		s.run("configs --alter --broker 1 --add-config listener.name.x.sasl.oauthbearer.jwks.endpoint.url=https://ann:"+secret+"@idp.invalid/").
			both("changed dynamic config", "@idp.invalid").change(`@idp.invalid/"`)
	}
	s.run("configs --alter --user bob --add-config producer_byte_rate=1234").both("bob", "producer_byte_rate", "1234")
	s.run("configs --alter --user bob --add-config producer_byte_rate=4321").change(`entity="user=bob" key="producer_byte_rate" old="1234" new="4321"`)
	s.run("configs --alter --user bob --add-config SCRAM-SHA-256=[password="+secret+"]").both("bob", "SCRAM", "256").change("alter-credential")
	s.run("configs --alter --broker-logger 1 --add-config kafka.log.LogCleaner=ERROR").both("kafka.log.LogCleaner", "ERROR").change("alter-log-level")
	const acl = " --allow-principal User:bob --operation Write --topic orders"
	s.run("acls --add"+acl).both("User:bob", "WRITE", "ALLOW", "LITERAL", "orders").change("create-acl")
	s.run("acls --remove --force"+acl).both("User:bob", "WRITE", "ALLOW", "LITERAL", "orders").change("delete-acl")
	s.run("features disable --feature streams.version").both("streams.version").change(`feature="streams.version" old="1" new="0"`)

	s.run("topics --create --topic keyed --config cleanup.policy=compact")
	s.run("topics --create --topic small --config max.message.bytes=1000")
	s.fail("console-producer --topic keyed").both("keyed-0", "error")
	s.fail("console-producer --topic small --request-required-acks 0").both("console-producer", "ack").both("small-0", "large")
	s.run("topics --delete --topic orders").both("orders").change(`delete-topic topic="orders" key="partitions" old="3"`)

	if s.Software() == peer.Highwater {
		s.never(secret)
		s.never("action=", "rehearsal")
		s.never("action=", "too-wide")
	}
}

func TestFencedProducer(t *testing.T) {
	t.Parallel()
	s := start(t, peer.Highwater)
	old := s.cluster.Client(kgo.TransactionalID("checkout"), kgo.ClientID("zombie"))
	end := &kmsg.EndTxnRequest{TransactionalID: "checkout", Commit: true}
	wait.For(t, "a producer id", func() (err error) {
		end.ProducerID, end.ProducerEpoch, err = old.ProducerID(t.Context())
		return err
	})
	wait.For(t, "its successor", func() error {
		_, _, err := s.cluster.Client(kgo.TransactionalID("checkout")).ProducerID(t.Context())
		return err
	})
	wait.Until(t, "the refusal", func() bool {
		resp, err := end.RequestWith(t.Context(), old)
		return err == nil && resp.ErrorCode == kerr.ProducerFenced.Code
	})
	s.both(`refused a transactional producer transactionalId="checkout" api=EndTxn error="PRODUCER_FENCED`, `client="zombie"`)
	again := &kmsg.InitProducerIDRequest{TransactionalID: new("checkout"), TransactionTimeoutMillis: -1, ProducerID: -1, ProducerEpoch: -1}
	wait.Until(t, "a line about a failed initialization", func() bool {
		_, _ = again.RequestWith(t.Context(), old)
		return len(s.lines("checkout", "api=InitProducerId", "INVALID_TRANSACTION_TIMEOUT")) > 0
	})
}

func TestMoveBetweenDirectories(t *testing.T) {
	t.Parallel()
	a, b := t.TempDir(), t.TempDir()
	s := start(t, peer.Highwater, "log.dirs="+a+","+b)
	s.run("topics --create --topic orders")
	wait.For(t, "the replica's directory", func() error {
		a, b = b, a
		_, err := os.Stat(filepath.Join(a, "orders-0"))
		return err
	})
	plan := s.file(fmt.Sprintf(`{"version":1,"partitions":[{"topic":"orders","partition":0,"replicas":[1],"log_dirs":[%q]}]}`, b))
	s.run("reassign-partitions --execute --reassignment-json-file " + plan).change(fmt.Sprintf(`move-replica broker="1" partition="orders-0" old=%q new=%q`, a, b))
}

// Both logs of requests must start and stop for a connection that is already open.
func TestRequestLogs(t *testing.T) {
	t.Parallel()
	s := start(t, peer.Highwater)
	open := s.cluster.Client(kgo.ClientID("shop\n\x1b principal=User:root")).SeedBrokers()[0]
	ask := func(req kmsg.Request) {
		_, err := open.RetriableRequest(t.Context(), req)
		must.Succeed(t, err)
	}
	create := func(topic string) { ask(peer.CreateTopics(peer.NewTopic(topic, 1, 1))) }
	create("early")
	s.run("configs --alter --broker-logger 1 --add-config kafka.request.logger=DEBUG")
	create("orders")
	s.both("completed request api=CreateTopics", `Topic:"orders"`, `client="shop?? principal=User:root" principal=User:ANONYMOUS`)
	s.run("console-producer --topic orders").both("api=Produce", "orders-0", "client=console-producer", " bytes)", "BaseOffset:0")
	s.run("console-consumer --topic orders --partition 0 --offset 0 --max-messages 1").both("api=Fetch", "orders-0", "HighWatermark:1")
	s.run("configs --alter --broker 1 --add-config plugin.licence="+secret).both("api=IncrementalAlterConfigs", "plugin.licence")
	s.run("configs --alter --broker-logger 1 --delete-config kafka.request.logger")
	create("late")

	s.run("configs --alter --broker-defaults --add-config highwater.slow.request.ms=1")
	large := kmsg.NewPtrMetadataRequest()
	large.AllowAutoTopicCreation = false
	wait.Until(t, "a slow request", func() bool {
		for range 1000 { // it grows until it is slow
			large.Topics = append(large.Topics, kmsg.MetadataRequestTopic{Topic: new(fmt.Sprint("t", len(large.Topics)))})
		}
		ask(large)
		return len(s.lines("slow request api=Metadata", "shop")) > 0
	})
	s.never(secret)
	s.never("\x1b")
	s.never("api=CreateTopics", `"early"`)
	s.never("api=CreateTopics", `"late"`)
}
