package node_test

import (
	"log/slog"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/node"
	"github.com/highwater/highwater/internal/observe/logging"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// startWithLogger starts a node that only logs errors, except for one logger at DEBUG.
func startWithLogger(t *testing.T, c *config.Broker, logger string) (*node.Node, *logLines) {
	t.Helper()
	out, loggers := &logLines{t: t}, logging.NewLoggers(slog.LevelError)
	loggers.SetLevel(logger, "DEBUG")
	n, err := node.Start(t.Context(), node.Options{Config: c, FS: osfs.New(""), Log: logging.New(out, func() {}, loggers), Loggers: loggers})
	if err != nil {
		t.Fatal(err)
	}
	return n, out
}

func TestFetchersLogger(t *testing.T) {
	t.Parallel()
	configs := formatCluster(t, 3, "highwater.quorum.await.all.voters.ms=0", "controlled.shutdown.enable=false",
		"highwater.failure.detection.enable=false", "broker.session.timeout.ms=600000")
	others := startAll(t, configs[:2])
	leader := others[1]
	follower, out := startWithLogger(t, configs[2], "kafka.server.ReplicaFetcherManager")
	defer killAll(others[0], follower)
	awaitRegistrations(t, others[0], leader, follower)
	createOn(t, client(t, follower), 2, 3)
	settle(t, follower, leader)
	stop(t, leader)
	wait.Until(t, "a line of the fetchers", func() bool { return out.count("DEBUG could not", "(highwater.fetchloop)") > 0 })
	if n := out.count("DEBUG", "(highwater.node)"); n > 0 {
		t.Errorf("the fetchers' logger turned on %d lines of highwater.node", n)
	}
}

// The shards log when they have loaded records, so this test writes some and restarts the node.
func TestCoordinatorsLoggers(t *testing.T) {
	t.Parallel()
	ctx := patient(t)
	c := format(t, "group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=1", "offsets.topic.replication.factor=1",
		"transaction.state.log.num.partitions=1", "transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1")
	const groups = "org.apache.kafka.coordinator.group.GroupCoordinatorService"
	n, out := startWithLogger(t, c, groups)
	cl := client(t, n)
	createOn(t, cl, 1)
	var offsets kadm.Offsets
	offsets.AddOffset("t", 0, 0, -1)
	wait.Until(t, "a commit", func() bool { return kadm.NewClient(cl).CommitAllOffsets(ctx, "g", offsets) == nil })
	wait.Until(t, "a producer ID", func() bool {
		req := &kmsg.InitProducerIDRequest{TransactionalID: new("x"), TransactionTimeoutMillis: 60000, ProducerID: -1, ProducerEpoch: -1}
		resp, err := req.RequestWith(ctx, cl)
		return err == nil && resp.ErrorCode == 0
	})
	ask[*kmsg.JoinGroupResponse](t, cl, &kmsg.JoinGroupRequest{Group: "g", InstanceID: new("i"), SessionTimeoutMillis: 60000, ProtocolType: "p",
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "p"}}})
	stop(t, n)
	if out.count("group is rebalancing", "(highwater.group)") == 0 {
		t.Errorf("%s does not reach the groups", groups)
	}
	f := func(logger, topic string) {
		t.Helper()
		n, out := startWithLogger(t, c, logger)
		defer stop(t, n)
		wait.Until(t, logger, func() bool { return out.count("loaded coordinator", topic, "(highwater.coordloop)") > 0 })
	}
	f(groups, "__consumer_offsets")
	f("kafka.coordinator.transaction.TransactionCoordinator", "__transaction_state")
}
