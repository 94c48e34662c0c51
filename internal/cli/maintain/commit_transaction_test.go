package maintain

import (
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/highwater/highwater/internal/cli/admin"
	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// transactions has a node with ACLs. It doesn't verify transactions, so a record that is written
// after the end of one looks as if its marker was lost.
type transactions struct {
	clitest.SecuredNode
	conn *kgo.Client
}

func startTransactions(t *testing.T) transactions {
	t.Parallel()
	v := transactions{SecuredNode: clitest.StartSecured(t)}
	v.Until("admin", admin.RunConfigs, "--alter --broker-defaults --add-config transaction.partition.verification.enable=false", "Completed")
	v.Until("admin", admin.RunTopics, "--create --topic t --partitions 2", "Created")
	v.Settle()
	v.conn = v.connect()
	return v
}

func (v transactions) connect(opts ...kgo.Opt) *kgo.Client {
	login := kgo.SASL(plain.Auth{User: "admin", Pass: "p"}.AsMechanism())
	conn, err := kgo.NewClient(append(opts, kgo.SeedBrokers(v.Addr), login, kgo.DisableClientMetrics(), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	v.check(err)
	v.T.Cleanup(conn.Close)
	return conn
}

func (v transactions) check(err error) {
	v.T.Helper()
	if err != nil {
		v.T.Fatal(err)
	}
}

func (v transactions) allow(what string) {
	v.Until("admin", admin.RunACLs, "--add --allow-principal User:ops --operation "+what, "Adding")
	v.Settle()
}

// begin leaves a transaction running with one record in partition 1.
func (v transactions) begin(id string) *kgo.Client {
	producer := v.connect(kgo.TransactionalID(id), kgo.TransactionTimeout(wait.Patience))
	v.check(producer.BeginTransaction())
	v.check(producer.ProduceSync(v.T.Context(), &kgo.Record{Topic: "t", Partition: 1}).FirstErr())
	return producer
}

// hang ends a transaction, and writes a record of it to partition 0.
func (v transactions) hang(id string, end kgo.TransactionEndTry) {
	producer := v.begin(id)
	pid, epoch, err := producer.ProducerID(v.T.Context())
	v.check(err)
	v.check(producer.EndTransaction(v.T.Context(), end))
	v.Until("admin", admin.RunTransactions, "describe --transactional-id "+id, "Complete")
	v.writeUnverified(pid, epoch, id)
}

func (v transactions) writeUnverified(pid int64, epoch int16, value string) {
	options := record.DefaultBatchOptions(0)
	options.ProducerID, options.ProducerEpoch, options.BaseSequence, options.Transactional = pid, epoch, 0, true
	var b record.Builder
	b.Reset(options)
	b.Append(1, nil, []byte(value))
	batch, err := b.AppendTo(nil)
	v.check(err)
	req := &kmsg.ProduceRequest{TransactionID: &value, Acks: -1, TimeoutMillis: 10000}
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}}}
	resp, err := v.conn.SeedBrokers()[0].Request(v.T.Context(), client.AtMost{Request: req, Version: 11})
	v.check(err)
	v.check(kerr.ForCode(resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode))
}

// follow runs the command that doctor has printed for an offset, until it prints want.
func (v transactions) follow(advice, verb, offset, want string) {
	v.T.Helper()
	match := regexp.MustCompile(`To ` + verb + ` it: highwater (\S+) --bootstrap-server … (.* ` + offset + `)\n`).FindStringSubmatch(advice)
	if match == nil {
		v.T.Fatalf("no command to %s offset %s in\n%s", verb, offset, advice)
	}
	run := map[string]func(*tool.Env) int{"commit-transaction": RunCommitTransaction, "transactions": admin.RunTransactions}[match[1]]
	v.Until("ops", run, match[2], want)
}

func TestDoctorsAdviceEndsTransactions(t *testing.T) {
	v := startTransactions(t)
	v.hang("aborted", kgo.TryAbort)
	v.hang("committed", kgo.TryCommit)
	v.writeUnverified(1<<40, 0, "forgotten")
	advice := v.Until("admin", RunDoctor, "", "Transactions that no coordinator will end: t-0\n")
	for _, want := range []string{`"aborted" was aborted, but`, `"committed" was committed, but`, "No coordinator lists", "An abort tears"} {
		if !strings.Contains(advice, want) {
			t.Errorf("no %q in\n%s", want, advice)
		}
	}
	v.follow(advice, "commit", "1", "lacks Read on the topic")
	v.allow("Read --topic t")
	v.follow(advice, "commit", "1", "needs ClusterAction or Alter on the cluster")
	v.follow(advice, "abort", "0", "Cluster authorization failed")
	v.allow("ClusterAction --cluster")
	v.follow(advice, "abort", "0", "")
	v.follow(advice, "commit", "1", "Committed the transaction from offset 1 of t-0.")
	v.follow(advice, "commit", "1", "no open transaction starts at offset 1")
	v.follow(advice, "commit", "2", "Committed")
	v.Until("admin", RunDoctor, "", "All replicas and controllers are in sync.")

	reader := v.connect(kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"t": {0: kgo.NewOffset().AtStart()}}))
	for _, want := range []string{"committed", "forgotten"} {
		if got := reader.PollRecords(t.Context(), 1).Records(); len(got) != 1 || string(got[0].Value) != want {
			t.Fatalf("got %v, want %s", got, want)
		}
	}
}

func TestRunningTransactionIsLeftAlone(t *testing.T) {
	v := startTransactions(t)
	v.begin("running")
	v.Until("admin", RunCommitTransaction, "--topic t --partition 1 --start-offset 0", "its coordinator will end it. Nothing was changed.")
	for _, what := range []string{"Describe --cluster", "Describe --topic *", "DescribeConfigs --topic *", "Read --topic t"} {
		v.allow(what)
	}
	// ACLs hide the transactional id from ops, so no coordinator seems to know the producer.
	for _, user := range []string{"admin", "ops"} {
		if out := v.Until(user, RunDoctor, "", "Examined"); strings.Contains(out, "Transactions") {
			t.Errorf("%s reads:\n%s", user, out)
		}
	}
}

// loseCoordinator creates the transaction log with one partition that has no leader.
func (v transactions) loseCoordinator() {
	lost := v.AddBroker(2)
	v.Until("admin", admin.RunTopics, "--create --topic __transaction_state --replica-assignment 1,2,1", "Created")
	lost.Fence()
}

func TestDoctorSaysWhatItCouldNotCheck(t *testing.T) {
	v := startTransactions(t)
	for _, what := range []string{"Describe --cluster", "DescribeConfigs --cluster", "Describe --topic *", "DescribeConfigs --topic *"} {
		v.allow(what)
	}
	f := func(user, want string) {
		t.Helper()
		out := v.Until(user, RunDoctor, "", "Examined")
		if got := regexp.MustCompile(`Could not check .*`).FindString(out); got != want {
			t.Errorf("%s reads %q, want %q in\n%s", user, got, want, out)
		}
	}
	f("ops", "")
	v.writeUnverified(1<<40, 0, "forgotten")
	const line = "Could not check whether an open transaction hangs in t-0: "
	f("ops", line+"the user needs Read on the topic.")
	v.Until("ops", RunDoctor, "", "All replicas and controllers are in sync.") // the exit status is 0
	v.allow("Read --topic t")
	f("ops", line+"the user lacks Describe on all transactional ids.")
	f("admin", "")
	v.loseCoordinator()
	f("admin", line+"a partition of __transaction_state has no leader that answers.")
}

func TestCommitWithHiddenCoordinator(t *testing.T) {
	v := startTransactions(t)
	v.loseCoordinator()
	v.writeUnverified(1<<40, 0, "running")
	for _, what := range []string{"Read --topic t", "Describe --transactional-id *", "ClusterAction --cluster"} {
		v.allow(what)
	}
	const args = "--topic t --partition 0 --start-offset 0"
	v.Until("admin", RunCommitTransaction, args, "its coordinator can't be asked")
	if out := v.Until("ops", RunCommitTransaction, args, "Committed"); !strings.Contains(out, "because the user lacks Describe on the topic __transaction_state.") {
		t.Errorf("no warning in\n%s", out)
	}
}
