package admin

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// RunTransactions implements kafka-transactions.
func RunTransactions(e *tool.Env) int {
	p := transactionsParser()
	n, err := p.Parse(e, e.Args)
	switch {
	case errors.Is(err, tool.ErrHelp):
		return 1 // like Kafka's tool
	case errors.Is(err, tool.ErrVersion):
		return 0
	case err != nil:
		return tool.HandleError(e.Stderr, err)
	}
	if err := transactionsCommand(e, n); err != nil {
		e.Errorf("%s", err.Error())
		return 1
	}
	return 0
}

func transactionsParser() *tool.ArgParser {
	p := &tool.ArgParser{Prog: "kafka-transactions.sh", Description: "Shows transactions and their producers, and finds and aborts hanging transactions."}
	p.Add(tool.Arg{Names: []string{"-v", "--version"}, Version: true, Help: "Show the version."})
	p.Add(tool.Arg{Names: []string{"--command-config"}, Meta: "FILE", Help: "A file with properties for the AdminClient."})
	p.Add(tool.Arg{Names: []string{"--bootstrap-server"}, Meta: "host:port", Required: true, Help: "The servers to connect to."})
	list := p.Sub("list", "List transactions.").Is(tool.Lists)
	list.Add(tool.Arg{Names: []string{"--duration-filter"}, Meta: "DURATION_FILTER", Type: "Long", Help: "Only transactions that have been running for more than this many milliseconds. A negative number selects all."})
	list.Add(tool.Arg{Names: []string{"--transactional-id-pattern"}, Meta: "TRANSACTIONAL_ID_PATTERN", Help: "Only transactional ids that match this regular expression."})
	describe := p.Sub("describe", "Describe the state of a transactional id.").Is(tool.Lists)
	describe.Add(tool.Arg{Names: []string{"--transactional-id"}, Meta: "TRANSACTIONAL_ID", Required: true, Help: "The transactional id."})
	topic := tool.Arg{Names: []string{"--topic"}, Meta: "TOPIC", Required: true, Help: "The topic."}
	partition := tool.Arg{Names: []string{"--partition"}, Meta: "PARTITION", Type: "Integer", Required: true, Help: "The partition's number."}
	producers := p.Sub("describe-producers", "Describe the active producers of a partition.").Is(tool.Lists)
	producers.Add(tool.Arg{Names: []string{"--broker-id"}, Meta: "BROKER_ID", Type: "Integer", Help: "The replica to query; the default is the leader."})
	producers.Add(topic)
	producers.Add(partition)
	abort := p.Sub("abort", "Abort a hanging transaction.")
	abort.Add(partition) // Kafka's tool reports the first missing option, so the order matters
	abort.Add(topic)
	abort.Add(tool.Arg{Names: []string{"--start-offset"}, Meta: "START_OFFSET", Type: "Long", Help: "The transaction's first offset."})
	abort.Add(tool.Arg{Names: []string{"--producer-id"}, Meta: "PRODUCER_ID", Type: "Long", Help: "For brokers before 3.0: the producer id."})
	abort.Add(tool.Arg{Names: []string{"--producer-epoch"}, Meta: "PRODUCER_EPOCH", Type: "Integer", Help: "For brokers before 3.0: the producer epoch."})
	abort.Add(tool.Arg{Names: []string{"--coordinator-epoch"}, Meta: "COORDINATOR_EPOCH", Type: "Integer", Help: "For brokers before 3.0: the coordinator epoch."})
	hanging := p.Sub("find-hanging", "Find transactions that no coordinator will end.").Is(tool.Reads)
	hanging.Add(tool.Arg{Names: []string{"--broker-id"}, Meta: "BROKER_ID", Type: "Integer", Help: "Search the partitions of this broker."})
	hanging.Add(tool.Arg{Names: []string{"--max-transaction-timeout"}, Meta: "MAX_TRANSACTION_TIMEOUT", Type: "Integer", Default: "15", Help: "The maximum transaction timeout in minutes."})
	hanging.Add(tool.Arg{Names: []string{"--topic"}, Meta: "TOPIC", Help: "Search this topic."})
	hanging.Add(tool.Arg{Names: []string{"--partition"}, Meta: "PARTITION", Type: "Integer", Help: "Search only this partition of the topic."})
	force := p.Sub("forceTerminateTransaction", "Abort the open transaction of a transactional id.")
	force.Add(tool.Arg{Names: []string{"--transactionalId"}, Meta: "TRANSACTIONALID", Required: true, Help: "The transactional id."})
	return p
}

// debugHint is what Kafka's tool appends to the errors of its AdminClient calls.
const debugHint = ". Enable debug logging for additional detail."

func transactionsCommand(e *tool.Env, n *tool.Namespace) error {
	a, err := tool.AdminOf(e, n.Get("command-config"), n.Get("bootstrap-server"), "")
	if err != nil {
		return err
	}
	defer a.Close()
	switch n.Command {
	case "list":
		return listTransactions(e, a, n)
	case "describe":
		return describeTransaction(e, a, n.Get("transactional-id"))
	case "describe-producers":
		return describeProducers(e, a, n)
	case "abort":
		return abortTransaction(a, n)
	case "find-hanging":
		return findHanging(e, a, n)
	}
	id := n.Get("transactionalId")
	if err := fenceProducer(a, id); err != nil {
		return tool.Tersef("Failed to force terminate transactionalId `%s`: %s%s", id, err.Error(), debugHint)
	}
	return nil
}

func listTransactions(e *tool.Env, a *client.Admin, n *tool.Namespace) error {
	req := kmsg.NewPtrListTransactionsRequest()
	req.DurationFilterMillis = -1
	if n.Has("duration-filter") {
		req.DurationFilterMillis = n.Int64("duration-filter")
	}
	if n.Has("transactional-id-pattern") {
		req.TransactionalIDPattern = kmsg.StringPtr(n.Get("transactional-id-pattern"))
	}
	rows, err := a.ListTransactions(req)
	if err != nil {
		if p := req.TransactionalIDPattern; p != nil {
			// The response has no message. Brokers use the same syntax as Go.
			if _, err := regexp.Compile(*p); err != nil {
				e.Hint = fmt.Sprintf("Invalid --transactional-id-pattern: %v.", err)
			}
		}
		return tool.Terse("Failed to list transactions: " + err.Error() + debugHint)
	}
	var out [][]string
	for _, t := range rows {
		out = append(out, []string{t.TransactionalID, strconv.Itoa(int(t.Broker)), strconv.FormatInt(t.ProducerID, 10), t.TransactionState})
	}
	tool.PrintTable(e, []string{"TransactionalId", "Coordinator", "ProducerId", "TransactionState"}, out)
	return nil
}

type transactionState = kmsg.DescribeTransactionsResponseTransactionState

// describeTransactions requests the states of transactional ids.
func describeTransactions(a *client.Admin, ids ...string) map[string]client.Answer[*transactionState] {
	return client.CoordinatorCall[*transactionState]{
		Name: "describeTransactions", Kind: 1,
		Request: func(ids []string) kmsg.Request { return &kmsg.DescribeTransactionsRequest{TransactionalIDs: ids} },
		Read: func(_ []string, resp kmsg.Response, answer func(string, *transactionState, error)) {
			for _, s := range resp.(*kmsg.DescribeTransactionsResponse).TransactionStates {
				err := client.CodeError(s.ErrorCode, nil)
				if s.ErrorCode == kerr.TransactionalIDNotFound.Code {
					err.Text = fmt.Sprintf("DescribeTransactions request for transactionalId `%s` failed because the ID could not be found", s.TransactionalID)
				}
				answer(s.TransactionalID, &s, client.ErrorOf(err))
			}
		},
	}.Ask(a, ids...)
}

func describeTransactionalID(a *client.Admin, id string) (*transactionState, client.Coordinator, error) {
	answer := describeTransactions(a, id)[id]
	return answer.Value, answer.Node, answer.Err
}

func describeTransaction(e *tool.Env, a *client.Admin, id string) error {
	t, node, err := describeTransactionalID(a, id)
	if err != nil {
		return tool.Tersef("Failed to describe transaction state of transactional-id `%s`: %s%s", id, err.Error(), debugHint)
	}
	start, took := "None", "None"
	if t.StartTimestamp >= 0 {
		start, took = strconv.FormatInt(t.StartTimestamp, 10), strconv.FormatInt(time.Now().UnixMilli()-t.StartTimestamp, 10)
	}
	var partitions []string
	for _, x := range t.Topics {
		for _, p := range x.Partitions {
			partitions = append(partitions, kafka.TopicPartition{Topic: x.Topic, Partition: p}.String())
		}
	}
	tool.PrintTable(e, []string{"CoordinatorId", "TransactionalId", "ProducerId", "ProducerEpoch", "TransactionState", "TransactionTimeoutMs", "CurrentTransactionStartTimeMs", "TransactionDurationMs", "TopicPartitions"},
		[][]string{{strconv.Itoa(int(node.ID)), id, strconv.FormatInt(t.ProducerID, 10), strconv.Itoa(int(t.ProducerEpoch)), t.State, strconv.Itoa(int(t.TimeoutMillis)), start, took, strings.Join(partitions, ",")}})
	return nil
}

// producerState is a replica's state for a producer.
type producerState = kmsg.DescribeProducersResponseTopicPartitionActiveProducer

// partitionProducers requests the active producers of partitions from a broker or from the
// partitions' leaders if broker is negative.
func partitionProducers(a *client.Admin, broker int32, keys []kafka.TopicPartition) (out map[kafka.TopicPartition][]producerState, err error) {
	codes := retriableLeader
	if broker >= 0 { // it won't become the leader, but it may not know a new topic yet
		codes = map[int16]bool{kerr.UnknownTopicOrPartition.Code: true}
	}
	err = repeatOn(a, codes, func() error { out, err = askProducers(a, broker, keys); return err })
	return out, err
}

// repeatOn repeats an attempt while it fails with one of some codes, until the timeout expires.
func repeatOn(a *client.Admin, codes map[int16]bool, attempt func() error) error {
	for deadline := time.Now().Add(a.Timeout); ; {
		err := attempt()
		if !codes[client.JavaCode(err)] || time.Now().After(deadline) || client.Sleep(a.Context, 100*time.Millisecond) != nil {
			return err
		}
	}
}

func askProducers(a *client.Admin, broker int32, keys []kafka.TopicPartition) (map[kafka.TopicPartition][]producerState, error) {
	send := a.Leader
	if broker >= 0 {
		send = func(id int32, req kmsg.Request) (kmsg.Response, error) {
			return a.Broker("describeProducers", id, a.Timeout, req)
		}
	}
	byBroker := map[int32][]kafka.TopicPartition{}
	if broker >= 0 {
		byBroker[broker] = keys
	} else {
		for _, k := range keys {
			leader, err := leaderOf(a, "describeProducers(api=METADATA)", k)
			if err != nil {
				return nil, err
			}
			byBroker[leader] = append(byBroker[leader], k)
		}
	}
	out := map[kafka.TopicPartition][]producerState{}
	for id, keys := range byBroker { // in any order because the results go into a map
		req := kmsg.NewPtrDescribeProducersRequest()
		client.ByTopic(keys, func(topic string, partitions []int32) {
			req.Topics = append(req.Topics, kmsg.DescribeProducersRequestTopic{Topic: topic, Partitions: partitions})
		})
		r, err := send(id, req)
		if err != nil {
			return nil, err
		}
		for _, t := range r.(*kmsg.DescribeProducersResponse).Topics {
			for _, p := range t.Partitions {
				k := kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}
				if broker >= 0 && p.ErrorCode == kerr.NotLeaderOrFollower.Code {
					return nil, client.Exception("NotLeaderOrFollowerException", fmt.Sprintf("Failed to describe active producers for partition %s on brokerId %d", k, broker))
				}
				if err := client.CodeError(p.ErrorCode, p.ErrorMessage); err != nil {
					return nil, err
				}
				out[k] = p.ActiveProducers
			}
		}
	}
	return out, nil
}

// leaderOf returns a partition's leader, retrying until there is one or the timeout expires.
func leaderOf(a *client.Admin, call string, k kafka.TopicPartition) (int32, error) {
	deadline, tries := time.Now().Add(a.Timeout), 0
	for {
		tries++
		partitions, err := a.DescribeTopic(k.Topic)
		if err != nil && client.JavaCode(err) != kerr.UnknownTopicOrPartition.Code {
			return -1, err
		}
		for _, p := range partitions {
			if p.Partition == k.Partition && p.Leader >= 0 {
				return p.Leader, nil
			}
		}
		now := time.Now()
		if now.After(deadline) || a.Context.Err() != nil {
			return -1, client.Exception("TimeoutException", fmt.Sprintf("Call(callName=%s, deadlineMs=%d, tries=%d, nextAllowedTryMs=%d) timed out at %d after %d attempt(s)",
				call, deadline.UnixMilli(), tries, now.UnixMilli(), now.UnixMilli(), tries))
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-a.Context.Done():
		}
	}
}

func describeProducers(e *tool.Env, a *client.Admin, n *tool.Namespace) error {
	k := kafka.TopicPartition{Topic: n.Get("topic"), Partition: int32(n.Int64("partition"))}
	broker, on := int32(-1), "leader"
	if n.Has("broker-id") {
		broker = int32(n.Int64("broker-id"))
		on = fmt.Sprintf("broker %d", broker)
	}
	got, err := partitionProducers(a, broker, []kafka.TopicPartition{k})
	if err != nil {
		return tool.Tersef("Failed to describe producers for partition %s on %s: %s%s", k, on, err.Error(), debugHint)
	}
	var rows [][]string
	for _, p := range got[k] {
		start := "None"
		if p.CurrentTxnStartOffset >= 0 {
			start = strconv.FormatInt(p.CurrentTxnStartOffset, 10)
		}
		rows = append(rows, []string{strconv.FormatInt(p.ProducerID, 10), strconv.Itoa(int(p.ProducerEpoch)), strconv.Itoa(int(p.CoordinatorEpoch)),
			strconv.Itoa(int(p.LastSequence)), strconv.FormatInt(p.LastTimestamp, 10), start})
	}
	tool.PrintTable(e, []string{"ProducerId", "ProducerEpoch", "LatestCoordinatorEpoch", "LastSequence", "LastTimestamp", "CurrentTransactionStartOffset"}, rows)
	return nil
}

func abortTransaction(a *client.Admin, n *tool.Namespace) error {
	k := kafka.TopicPartition{Topic: n.Get("topic"), Partition: int32(n.Int64("partition"))}
	var p producerState
	switch {
	case n.Has("start-offset"):
		start := n.Int64("start-offset")
		got, err := partitionProducers(a, -1, []kafka.TopicPartition{k})
		if err != nil {
			return tool.Tersef("Failed to validate producer state for partition %s: %s%s", k, err.Error(), debugHint)
		}
		i := slices.IndexFunc(got[k], func(p producerState) bool { return p.CurrentTxnStartOffset >= 0 && p.CurrentTxnStartOffset == start })
		if i < 0 {
			return tool.Tersef("Could not find any open transactions starting at offset %d on partition %s", start, k)
		}
		p = got[k][i]
		differs := func(option string, found int64) bool { return n.Has(option) && n.Int64(option) != found }
		if differs("producer-id", p.ProducerID) || differs("producer-epoch", int64(p.ProducerEpoch)) {
			return tool.Tersef("The transaction starting at offset %d on partition %s has producer id %d and epoch %d, which differs from --producer-id or --producer-epoch", start, k, p.ProducerID, p.ProducerEpoch)
		}
	case !n.Has("producer-id"):
		return tool.Terse("The transaction to abort must be identified either with --start-offset (for brokers on 3.0 or above) or with --producer-id, --producer-epoch, and --coordinator-epoch (for older brokers)")
	case !n.Has("producer-epoch"):
		return tool.Terse("Missing required argument --producer-epoch")
	case !n.Has("coordinator-epoch"):
		return tool.Terse("Missing required argument --coordinator-epoch")
	default:
		p.ProducerID, p.ProducerEpoch, p.CoordinatorEpoch = n.Int64("producer-id"), int32(n.Int64("producer-epoch")), int32(n.Int64("coordinator-epoch"))
	}
	// A producer without a marker yet has coordinator epoch -1, but a real coordinator's epoch is
	// at least 0.
	abort := func() error {
		return abortHanging(a, k, p.ProducerID, int16(p.ProducerEpoch), max(p.CoordinatorEpoch, 0))
	}
	if err := repeatOn(a, retriableLeader, abort); err != nil {
		return tool.Terse(fmt.Sprintf("Failed to abort transaction AbortTransactionSpec(topicPartition=%s, producerId=%d, producerEpoch=%d, coordinatorEpoch=%d): %s%s",
			k, p.ProducerID, p.ProducerEpoch, max(p.CoordinatorEpoch, 0), err.Error(), debugHint))
	}
	return nil
}

// abortHanging writes the marker that aborts a producer's transaction in one partition.
func abortHanging(a *client.Admin, k kafka.TopicPartition, producer int64, epoch int16, coordinatorEpoch int32) error {
	leader, err := leaderOf(a, "abortTransaction(api=METADATA)", k)
	if err != nil {
		return err
	}
	req := kmsg.NewPtrWriteTxnMarkersRequest()
	m := kmsg.NewWriteTxnMarkersRequestMarker()
	m.ProducerID, m.ProducerEpoch, m.CoordinatorEpoch, m.Committed = producer, epoch, coordinatorEpoch, false
	m.Topics = []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: k.Topic, Partitions: []int32{k.Partition}}}
	req.Markers = []kmsg.WriteTxnMarkersRequestMarker{m}
	r, err := a.Leader(leader, req)
	if err != nil {
		return err
	}
	for _, m := range r.(*kmsg.WriteTxnMarkersResponse).Markers {
		for _, t := range m.Topics {
			for _, p := range t.Partitions {
				if err := client.CodeError(p.ErrorCode, nil); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// fenceProducer ends the open transaction of a transactional id by fencing its producer.
func fenceProducer(a *client.Admin, id string) error {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.TransactionalID, req.TransactionTimeoutMillis = &id, int32(a.Config.Int("request.timeout.ms"))
	req.ProducerID, req.ProducerEpoch = -1, -1
	code := func(r kmsg.Response) int16 {
		c := r.(*kmsg.InitProducerIDResponse).ErrorCode
		if c == kerr.ConcurrentTransactions.Code {
			return kerr.CoordinatorNotAvailable.Code // retry until the transaction has ended
		}
		return c
	}
	r, _, err := a.CoordinatorOf("fenceProducer", 1, id, req, code)
	if err != nil {
		return err
	}
	if err := client.CodeError(code(r), nil); err != nil {
		return err
	}
	return nil
}

// openTransaction is a transaction that is still open in a partition.
type openTransaction struct {
	kafka.TopicPartition
	producerState
}

func findHanging(e *tool.Env, a *client.Admin, n *tool.Namespace) error {
	broker := int32(-1)
	if n.Has("broker-id") {
		broker = int32(n.Int64("broker-id"))
	}
	if !n.Has("topic") && broker < 0 {
		return tool.Terse("The `find-hanging` command requires either --topic or --broker-id to limit the scope of the search")
	}
	keys, err := searchedPartitions(a, n, broker)
	if err != nil {
		return err
	}
	longest := duration.Of(n.Int64("max-transaction-timeout"), time.Minute)
	now := time.Now()
	var open []openTransaction
	for batch := range slices.Chunk(keys, 500) {
		got, err := partitionProducers(a, broker, batch)
		if err != nil {
			on := "Optional.empty"
			if broker >= 0 {
				on = fmt.Sprintf("Optional[%d]", broker)
			}
			return tool.Tersef("Failed to describe producers for %d partitions on broker %s: %s%s", len(batch), on, err.Error(), debugHint)
		}
		for _, k := range batch {
			for _, p := range got[k] {
				if p.CurrentTxnStartOffset >= 0 && now.Sub(time.UnixMilli(p.LastTimestamp)) > longest {
					open = append(open, openTransaction{k, p})
				}
			}
		}
	}
	if open, err = hangingProducers(a, open); err != nil {
		return err
	}
	var rows [][]string
	for _, t := range open {
		rows = append(rows, []string{t.Topic, strconv.Itoa(int(t.Partition)), strconv.FormatInt(t.ProducerID, 10), strconv.Itoa(int(t.ProducerEpoch)),
			strconv.Itoa(int(t.CoordinatorEpoch)), strconv.FormatInt(t.CurrentTxnStartOffset, 10), strconv.FormatInt(t.LastTimestamp, 10),
			strconv.FormatInt(int64(now.Sub(time.UnixMilli(t.LastTimestamp))/time.Minute), 10)})
	}
	tool.PrintTable(e, []string{"Topic", "Partition", "ProducerId", "ProducerEpoch", "CoordinatorEpoch", "StartOffset", "LastTimestamp", "Duration(min)"}, rows)
	return nil
}

// searchedPartitions returns the partitions that find-hanging examines.
func searchedPartitions(a *client.Admin, n *tool.Namespace, broker int32) ([]kafka.TopicPartition, error) {
	var topics []string
	if n.Has("topic") {
		if n.Has("partition") {
			return []kafka.TopicPartition{{Topic: n.Get("topic"), Partition: int32(n.Int64("partition"))}}, nil
		}
		topics = []string{n.Get("topic")}
	} else {
		if n.Has("partition") {
			return nil, tool.Terse("The --partition argument requires --topic to be provided")
		}
		all, err := a.AllTopics()
		if err != nil {
			return nil, tool.Terse("Failed to list topics: " + err.Error() + debugHint)
		}
		for _, t := range all.Topics {
			if t.Topic != nil {
				topics = append(topics, *t.Topic)
			}
		}
	}
	described, err := a.TopicPartitions(topics)
	if err != nil {
		return nil, tool.Tersef("Failed to describe %d topics: %s%s", len(topics), err.Error(), debugHint)
	}
	var keys []kafka.TopicPartition
	for name, partitions := range described {
		for _, p := range partitions {
			if broker < 0 || slices.Contains(p.Replicas, broker) {
				keys = append(keys, kafka.TopicPartition{Topic: name, Partition: p.Partition})
			}
		}
	}
	client.SortPartitions(keys)
	return keys, nil
}

// hangingProducers returns the open transactions that no coordinator will ever end, because the
// coordinator doesn't know the producer, or because its transaction doesn't include the partition.
func hangingProducers(a *client.Admin, open []openTransaction) ([]openTransaction, error) {
	if len(open) == 0 {
		return nil, nil
	}
	req := kmsg.NewPtrListTransactionsRequest()
	req.DurationFilterMillis = -1
	for _, t := range open {
		req.ProducerIDFilters = append(req.ProducerIDFilters, t.ProducerID)
	}
	slices.Sort(req.ProducerIDFilters)
	req.ProducerIDFilters = slices.Compact(req.ProducerIDFilters)
	listed, err := a.ListTransactions(req)
	if err == nil { // or the user might abort a transaction that its coordinator has committed
		err = a.CheckCoordinators("__transaction_state")
	}
	if err != nil {
		return nil, tool.Tersef("Failed to list transactions for %d producers: %s%s", len(req.ProducerIDFilters), err.Error(), debugHint)
	}
	known := map[int64][]kafka.TopicPartition{}
	var ids []string
	for _, l := range listed {
		ids = append(ids, l.TransactionalID)
	}
	described := describeTransactions(a, ids...)
	for _, l := range listed {
		t, err := described[l.TransactionalID].Value, described[l.TransactionalID].Err
		if client.JavaCode(err) == kerr.TransactionalIDNotFound.Code {
			continue
		}
		if err != nil {
			return nil, tool.Tersef("Failed to describe %d transactions: %s%s", len(listed), err.Error(), debugHint)
		}
		for _, x := range t.Topics {
			for _, p := range x.Partitions {
				known[l.ProducerID] = append(known[l.ProducerID], kafka.TopicPartition{Topic: x.Topic, Partition: p})
			}
		}
	}
	return slices.DeleteFunc(open, func(t openTransaction) bool { return slices.Contains(known[t.ProducerID], t.TopicPartition) }), nil
}
