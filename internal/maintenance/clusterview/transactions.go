package clusterview

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/cluster/unclean"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/maintenance/safety"
)

// OpenTransaction is a transaction without an end marker in one partition.
type OpenTransaction struct {
	Partition kafka.TopicPartition
	unclean.Producer

	// AskCoordinators sets these.
	Outcome unclean.Outcome
	State   *unclean.CoordinatorState // nil if no coordinator lists the producer
	Err     error                     // why the coordinator's answer is missing
}

// ErrHiddenTransaction means that a coordinator may know a producer, but ACLs hide that. The error
// that wraps it names the resource.
var ErrHiddenTransaction = errors.New("the user lacks Describe")

// secondLook is the pause before a search is repeated. A coordinator that moves between two
// requests is missing from both answers. The value is a guess.
const secondLook = 500 * time.Millisecond

// CheckTransactions names the open transactions that no coordinator will end. unchecked is empty,
// or a sentence about the partitions whose leader or coordinator it couldn't ask. Most transactions
// are just running, so that names only partitions whose last stable offset stands still.
func (s Reader) CheckTransactions(x *Diagnosis, someOf func([]string) string) (hanging []Notice, unchecked string) {
	if x.Pair != nil && (!x.Pair.Role.Serves() || x.Pair.AwaitsPeer) {
		return nil, "" // its coordinators don't run
	}
	q := transactionSearch{Reader: s, view: x.View, failed: map[kafka.TopicPartition]error{}}
	stable := q.lastStableOffsets()
	open := q.withoutCoordinator(q.openIn(stable))
	if len(open)+len(q.failed) == 0 || client.Sleep(s.Admin.Context, secondLook) != nil {
		return nil, ""
	}
	var names, lines []string
	for _, t := range q.withoutCoordinator(open) {
		names, lines = append(names, t.Partition.String()), append(lines, t.advice()...)
	}
	var all notices
	all.add(slices.Compact(names), "Transactions that no coordinator will end", hangingAdvice+"\n"+strings.Join(lines, "\n"))
	return all, q.unchecked(stable, someOf)
}

// transactionSearch is one search for hanging transactions.
type transactionSearch struct {
	Reader
	view   *View
	failed map[kafka.TopicPartition]error // why the search has left a partition's transaction out
}

// unchecked describes the failures in partitions whose last stable offset is still as before.
func (q transactionSearch) unchecked(before map[kafka.TopicPartition]int64, someOf func([]string) string) string {
	if len(q.failed) == 0 {
		return ""
	}
	var names, reasons []string
	after := q.lastStableOffsets()
	for _, key := range client.SortedPartitions(q.failed) {
		if offset, behind := after[key]; behind && offset == before[key] {
			names, reasons = append(names, key.String()), append(reasons, q.failed[key].Error())
		}
	}
	if len(names) == 0 {
		return ""
	}
	slices.Sort(reasons)
	why := strings.TrimSuffix(strings.Join(slices.Compact(reasons), "; "), ".")
	return fmt.Sprintf("Could not check whether an open transaction hangs in %s: %s.", someOf(names), why)
}

const hangingAdvice = `Consumers with read_committed stop at them. The partition refuses the producer's later epochs until you end them. A transaction in the same epoch would decide the outcome of both.
An abort tears a transaction that was committed in its other partitions, and a commit exposes one that was aborted. Neither can be undone.
Where the outcome is unknown, look it up in the application's log or in the transaction's other partitions first.`

func (t OpenTransaction) advice() []string {
	where := fmt.Sprintf("--topic %s --partition %d --start-offset %d", t.Partition.Topic, t.Partition.Partition, t.CurrentTxnStartOffset)
	lines := []string{fmt.Sprintf("  %v from offset %d, producer %d: %s", t.Partition, t.CurrentTxnStartOffset, t.ProducerID, t.evidence())}
	if t.Outcome != unclean.Aborted {
		lines = append(lines, "    To commit it: highwater commit-transaction --bootstrap-server … "+where)
	}
	if t.Outcome != unclean.Committed {
		lines = append(lines, "    To abort it: highwater transactions --bootstrap-server … abort "+where)
	}
	return lines
}

func (t OpenTransaction) evidence() string {
	if t.State == nil {
		return "The outcome is unknown. No coordinator lists this producer."
	}
	id := t.State.TransactionalID
	if t.Outcome != unclean.Unknown {
		return fmt.Sprintf("The coordinator of %q has %v this very transaction.", id, t.Outcome)
	}
	switch t.State.State {
	case "PrepareCommit", "CompleteCommit":
		return fmt.Sprintf("The outcome is unknown. The last transaction of %q was committed, but that may be another one.", id)
	case "PrepareAbort", "CompleteAbort":
		return fmt.Sprintf("The outcome is unknown. The last transaction of %q was aborted, but that may be another one.", id)
	}
	return fmt.Sprintf("The outcome is unknown. The coordinator of %q is in the state %s, and has no last outcome.", id, t.State.State)
}

// byLeader calls each for every leader that answers, with those of its partitions that are wanted.
func (v *View) byLeader(wanted func(kafka.TopicPartition) bool, each func(*kgo.Broker, []kafka.TopicPartition)) {
	led := map[kafka.BrokerID][]kafka.TopicPartition{}
	for _, p := range v.Partitions {
		if key := KeyOf(p.ID); wanted(key) {
			led[p.Leader] = append(led[p.Leader], key)
		}
	}
	for _, b := range v.Brokers {
		if link := v.linkTo(b.ID); link != nil && len(led[b.ID]) > 0 {
			each(link, led[b.ID])
		}
	}
}

// openIn returns the open transactions. It asks only about partitions in which one holds consumers
// back, because that request needs Read on the topic.
func (q transactionSearch) openIn(stable map[kafka.TopicPartition]int64) (open []OpenTransaction) {
	v := q.view
	behind := func(key kafka.TopicPartition) bool { _, ok := stable[key]; return ok }
	v.byLeader(behind, func(leader *kgo.Broker, keys []kafka.TopicPartition) {
		found, failed := q.openAt(leader, keys)
		open = append(open, found...)
		maps.Copy(q.failed, failed)
	})
	slices.SortFunc(open, func(a, b OpenTransaction) int {
		return cmp.Or(v.Index[a.Partition]-v.Index[b.Partition], cmp.Compare(a.CurrentTxnStartOffset, b.CurrentTxnStartOffset))
	})
	return open
}

// linkTo returns nil unless the broker has answered before.
func (v *View) linkTo(id kafka.BrokerID) *kgo.Broker {
	if r := v.Reports[id]; r != nil && r.Answered {
		return r.Link
	}
	return nil
}

// lastStableOffsets returns those last stable offsets that are below the high watermark.
func (q transactionSearch) lastStableOffsets() map[kafka.TopicPartition]int64 {
	const consumer, latest, readCommitted = -1, -1, 1
	found := map[kafka.TopicPartition]int64{}
	q.view.byLeader(func(kafka.TopicPartition) bool { return true }, func(leader *kgo.Broker, keys []kafka.TopicPartition) {
		ends := q.Offsets(leader, keys, consumer, latest)
		req := q.offsetsRequest(keys, consumer, latest)
		req.IsolationLevel = readCommitted
		q.askOffsets(leader, req, func(key kafka.TopicPartition, p kmsg.ListOffsetsResponseTopicPartition) {
			if p.ErrorCode == 0 && p.Offset < ends[key] {
				found[key] = p.Offset
			}
		})
	})
	return found
}

// OpenTransactions asks a partition's leader for its open transactions.
func (s Reader) OpenTransactions(v *View, key kafka.TopicPartition) ([]OpenTransaction, error) {
	p, ok := v.Partition(key)
	if !ok {
		return nil, errors.New("it doesn't exist, or the user lacks Read on the topic")
	}
	link := v.linkTo(p.Leader)
	if link == nil {
		return nil, errors.New("it has no leader that answers")
	}
	open, failed := s.openAt(link, []kafka.TopicPartition{key})
	return open, failed[key]
}

// openAt returns what it has found, and the errors of the other partitions.
func (s Reader) openAt(leader *kgo.Broker, keys []kafka.TopicPartition) (open []OpenTransaction, failed map[kafka.TopicPartition]error) {
	failed = map[kafka.TopicPartition]error{}
	req := kmsg.NewPtrDescribeProducersRequest()
	client.ByTopic(keys, func(topic string, partitions []int32) {
		req.Topics = append(req.Topics, kmsg.DescribeProducersRequestTopic{Topic: topic, Partitions: partitions})
	})
	resp, err := s.AskOnce(leader, req)
	if err != nil {
		for _, key := range keys {
			failed[key] = err
		}
		return nil, failed
	}
	for _, t := range resp.(*kmsg.DescribeProducersResponse).Topics {
		for _, p := range t.Partitions {
			key := kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}
			if p.ErrorCode == kerr.TopicAuthorizationFailed.Code {
				failed[key] = errors.New("the user needs Read on the topic")
			} else if p.ErrorCode != 0 {
				failed[key] = kerr.ForCode(p.ErrorCode)
			}
			for _, producer := range p.ActiveProducers {
				if producer.CurrentTxnStartOffset >= 0 {
					open = append(open, OpenTransaction{Partition: key, Producer: producer})
				}
			}
		}
	}
	return open, failed
}

// withoutCoordinator returns those of the transactions that are still open after their coordinator
// has said that it won't end them.
func (q transactionSearch) withoutCoordinator(open []OpenTransaction) []OpenTransaction {
	q.AskCoordinators(q.view, open)
	for _, t := range open {
		q.fail(t.Partition, t.Err)
	}
	open = slices.DeleteFunc(open, func(t OpenTransaction) bool { return t.Err != nil || t.Outcome == unclean.Running })
	again := map[kafka.TopicPartition][]OpenTransaction{}
	return slices.DeleteFunc(open, func(t OpenTransaction) bool {
		if _, asked := again[t.Partition]; !asked {
			found, err := q.OpenTransactions(q.view, t.Partition)
			again[t.Partition] = found
			q.fail(t.Partition, err)
		}
		return !slices.ContainsFunc(again[t.Partition], t.Unchanged)
	})
}

// fail records err, unless it is nil.
func (q transactionSearch) fail(key kafka.TopicPartition, err error) {
	if err != nil {
		q.failed[key] = err
	}
}

// Unchanged reports whether later is the same transaction, without a new record.
func (t OpenTransaction) Unchanged(later OpenTransaction) bool {
	return later.ProducerID == t.ProducerID && later.CurrentTxnStartOffset == t.CurrentTxnStartOffset &&
		later.ProducerEpoch == t.ProducerEpoch && later.LastSequence == t.LastSequence
}

// AskCoordinators adds what the coordinators know to each transaction.
func (s Reader) AskCoordinators(v *View, open []OpenTransaction) {
	if len(open) == 0 {
		return
	}
	var producers []kafka.ProducerID
	for _, t := range open {
		producers = append(producers, t.ProducerID)
	}
	slices.Sort(producers)
	producers = slices.Compact(producers)
	states := map[kafka.ProducerID]*unclean.CoordinatorState{}
	var missing error // why a producer without a state may have a coordinator all the same
	if slices.ContainsFunc(v.Partitions, func(p safety.Partition) bool {
		return p.ID.Topic == kafka.TransactionStateTopic && v.linkTo(p.Leader) == nil
	}) {
		missing = fmt.Errorf("a partition of %s has no leader that answers", kafka.TransactionStateTopic)
	}
	for _, b := range v.Brokers {
		if link := v.linkTo(b.ID); link != nil {
			missing = cmp.Or(missing, s.readStates(link, producers, states))
		}
	}
	if missing == nil && len(states) < len(producers) {
		missing = cmp.Or(s.checkHiddenIDs(), s.checkHiddenCoordinators(v))
	}
	for i := range open {
		t := &open[i]
		t.State = states[t.ProducerID]
		if t.State != nil {
			t.Outcome, t.Err = unclean.OutcomeOf(t.Partition, t.Producer, t.State), nil
		} else {
			t.Outcome, t.Err = unclean.Unknown, missing
		}
	}
}

// readStates adds the states of those producers that one broker coordinates.
func (s Reader) readStates(link *kgo.Broker, producers []kafka.ProducerID, states map[kafka.ProducerID]*unclean.CoordinatorState) error {
	resp, err := s.AskOnce(link, &kmsg.ListTransactionsRequest{ProducerIDFilters: producers, DurationFilterMillis: -1})
	if err != nil {
		return err
	}
	listed := resp.(*kmsg.ListTransactionsResponse)
	if listed.ErrorCode != 0 || len(listed.TransactionStates) == 0 {
		return kerr.ForCode(listed.ErrorCode)
	}
	var ids []string
	producerOf := map[string]kafka.ProducerID{}
	for _, l := range listed.TransactionStates {
		ids, producerOf[l.TransactionalID] = append(ids, l.TransactionalID), l.ProducerID
	}
	if resp, err = s.AskOnce(link, unclean.NewOutcomeRequest(ids...)); err != nil {
		return err
	}
	for _, state := range resp.(*kmsg.DescribeTransactionsResponse).TransactionStates {
		err = cmp.Or(err, kerr.ForCode(state.ErrorCode))
		if state.ErrorCode == 0 {
			states[producerOf[state.TransactionalID]] = &state
		}
	}
	return err
}

// checkHiddenIDs finds out whether ListTransactions has left ids out, which it does silently. Only
// a user with Describe on all of them may ask about one that doesn't exist.
func (s Reader) checkHiddenIDs() error {
	resp, err := s.Admin.Any("describeTransactions", unclean.NewOutcomeRequest("highwater-permission-probe"))
	if err != nil {
		return err
	}
	for _, state := range resp.(*kmsg.DescribeTransactionsResponse).TransactionStates {
		if state.ErrorCode == kerr.TransactionalIDAuthorizationFailed.Code {
			return fmt.Errorf("%w on all transactional ids", ErrHiddenTransaction)
		}
	}
	return nil
}

// checkHiddenCoordinators finds out why a view lacks the transaction log. If ACLs hide it, a
// coordinator may be offline unnoticed.
func (s Reader) checkHiddenCoordinators(v *View) error {
	if _, listed := v.Partition(kafka.TopicPartition{Topic: kafka.TransactionStateTopic}); listed {
		return nil
	}
	req := client.LookUpTopics(kafka.TransactionStateTopic)
	resp, err := s.Admin.Any("describeTopics", req)
	if err != nil {
		return err
	}
	for _, t := range resp.(*kmsg.MetadataResponse).Topics {
		if t.ErrorCode == kerr.TopicAuthorizationFailed.Code {
			return fmt.Errorf("%w on the topic %s", ErrHiddenTransaction, kafka.TransactionStateTopic)
		}
	}
	return nil
}
