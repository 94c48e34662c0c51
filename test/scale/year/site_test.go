//go:build integration

package year

import (
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/maintain"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// site is a cluster with its topics, and the clients that stay.
type site struct {
	*cluster
	standby *cluster // may be nil
	ledger  *ledger

	// These work every day.
	writer *kgo.Client // in transactions
	reader *reader     // in a group
	tail   *kgo.Client // in a group, and on the topics of all visitors

	// These idle for longer than connections, fetch sessions and producers are kept.
	rareWriter *kgo.Client
	rareReader *reader

	values    int        // makes each record's value unique
	abandoned []net.Conn // the nodes must close them
}

func startSite(t *testing.T, name string) *site {
	s := &site{cluster: startCluster(t, name, 1), ledger: newLedger()}
	s.configure(s.members[0], "", "highwater.deleted.topics.retention.ms", fmt.Sprint(day.Milliseconds()))
	var configs map[string]*string
	if *tiered {
		configs = map[string]*string{"remote.storage.enable": new("true"), "local.retention.ms": new(fmt.Sprint(day.Milliseconds())),
			"segment.ms": new(fmt.Sprint(day.Milliseconds() / 2))}
	}
	s.createTopic(orders, 3, configs)
	// Half of this log is markers, which outlive two compactions. By the dirty ratio alone, these
	// would come to be months apart.
	s.createTopic(compacted, 1, map[string]*string{"cleanup.policy": new("compact"), "max.compaction.lag.ms": new(fmt.Sprint(week.Milliseconds()))})
	s.createTopic(archive, 1, map[string]*string{"retention.ms": new("-1")})
	if *standby {
		s.standby = startCluster(t, name+"-standby", 11)
		s.tellStandby("follow", "--source", s.members[0].plain, "--yes")
	}
	s.writer = s.resident(kgo.TransactionalID("writer"), kgo.TransactionTimeout(wait.Patience))
	s.reader = newReader(s.ledger, s.resident, kgo.ConsumerGroup("reader"), kgo.DisableAutoCommit())
	s.tail = s.resident(kgo.ConsumerGroup("tail"), kgo.ConsumeRegex(), kgo.ConsumeTopics("^visitor-", "^"+archive+"$"))
	s.rareWriter, s.rareReader = s.resident(), newReader(s.ledger, s.resident)
	go func() {
		for t.Context().Err() == nil {
			s.tail.PollFetches(t.Context())
		}
	}()
	return s
}

func (s *site) clusters() []*cluster {
	if s.standby == nil {
		return []*cluster{s.cluster}
	}
	return []*cluster{s.cluster, s.standby}
}

// tellStandby runs a command of highwater standby.
func (s *site) tellStandby(args ...string) {
	s.t.Helper()
	var out strings.Builder
	env := &tool.Env{Name: "standby", Own: true, Args: append(args, "--bootstrap-server", s.standby.members[0].plain),
		Stdout: &out, Stderr: &out, Context: s.t.Context(), Stoppable: func() {}}
	if env.Run(maintain.RunStandby) != 0 {
		s.t.Fatalf("standby %s:\n%s", args[0], &out)
	}
}

// newRecord returns a record with one of a few keys.
func (s *site) newRecord(p partition) *kgo.Record {
	s.values++
	return &kgo.Record{Topic: p.topic, Partition: p.number, Key: fmt.Append(nil, s.values%17), Value: fmt.Appendf(nil, "%020d", s.values)}
}

// writeAll writes a record to each partition.
func (s *site) writeAll(cl *kgo.Client) (records []*kgo.Record) {
	s.t.Helper()
	for _, p := range partitions {
		records = append(records, s.newRecord(p))
	}
	must(s.t, cl.ProduceSync(s.t.Context(), records...).FirstErr())
	return records
}

func (s *site) transact(commit bool) {
	s.t.Helper()
	must(s.t, s.writer.BeginTransaction())
	records := s.writeAll(s.writer)
	must(s.t, s.writer.EndTransaction(s.t.Context(), kgo.TransactionEndTry(commit)))
	if commit {
		s.ledger.add(records...)
	}
}

// work is what the clients that stay do every day.
func (s *site) work() {
	for i := range 20 {
		s.transact(i%10 != 0)
	}
	s.reader.catchUp(s.t)
	must(s.t, s.reader.CommitUncommittedOffsets(s.t.Context()))
}

func (s *site) wakeRareClients() {
	s.ledger.add(s.writeAll(s.rareWriter)...)
	s.rareReader.catchUp(s.t)
}

// hostBroker adds a broker, which leads one partition and follows another. It then gives them back,
// ends, and is unregistered.
func (s *site) hostBroker(id int32, killed bool) {
	t, guest := s.t, newMember(s.t, id)
	must(t, s.start(guest))
	defer guest.kill()
	s.settle()
	first, second := s.describe(0).Replicas, s.describe(1).Replicas
	s.reassign(0, append([]int32{id}, first[1:]...))
	s.reassign(1, append(slices.Clone(second), id))
	s.work()
	s.reassign(0, first)
	s.reassign(1, second)
	s.work()
	if !killed {
		must(t, guest.Stop(t.Context()))
		guest.Node = nil
	}
	guest.kill()
	conn := dial(t, s.members[0].plain)
	defer conn.Close()
	resp := conn.call(&kmsg.UnregisterBrokerRequest{BrokerID: id}).(*kmsg.UnregisterBrokerResponse)
	must(t, kerr.ErrorForCode(resp.ErrorCode))
	must(t, os.RemoveAll(s.logDir(guest)))
	s.settle()
}

// describe returns the state of a partition of the topic orders.
func (s *site) describe(number int32) kmsg.MetadataResponseTopicPartition {
	conn := dial(s.t, s.members[0].plain)
	defer conn.Close()
	topic := conn.call(&kmsg.MetadataRequest{Version: 8, Topics: []kmsg.MetadataRequestTopic{{Topic: new(orders)}}}).(*kmsg.MetadataResponse).Topics[0]
	must(s.t, kerr.ErrorForCode(topic.ErrorCode))
	return topic.Partitions[slices.IndexFunc(topic.Partitions, func(p kmsg.MetadataResponseTopicPartition) bool { return p.Partition == number })]
}

func (s *site) reassign(number int32, replicas []int32) {
	s.t.Helper()
	results, err := s.admin.AlterPartitionAssignments(s.t.Context(), kadm.AlterPartitionAssignmentsReq{orders: {number: replicas}})
	must(s.t, err)
	must(s.t, results.Error())
	wait.Until(s.t, fmt.Sprint("the replicas ", replicas), func() bool {
		p := s.describe(number)
		return slices.Equal(p.Replicas, replicas) && len(p.ISR) == len(replicas)
	})
}
