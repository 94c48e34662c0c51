package clusterview

import (
	"cmp"
	"errors"
	"fmt"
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

// ErrHiddenTransaction means that a coordinator may know a producer, but not say so.
var ErrHiddenTransaction = errors.New("the user lacks Describe on all transactional ids")

// secondLook is the pause before a search is repeated. A coordinator that moves between two
// requests is missing from both answers. The value is a guess.
const secondLook = 500 * time.Millisecond

// TransactionNotices names the open transactions that no coordinator will end. It leaves out those
// about which it can't ask the leader or the coordinator, because most transactions are just
// running.
func (s Reader) TransactionNotices(x *Diagnosis) []Notice {
	if x.Pair != nil && (!x.Pair.Role.Serves() || x.Pair.Waiting) {
		return nil // its coordinators don't run
	}
	open := s.withoutCoordinator(x.View, s.blocking(x.View))
	if len(open) == 0 || client.Sleep(s.Admin.Context, secondLook) != nil {
		return nil
	}
	var names, lines []string
	for _, t := range s.withoutCoordinator(x.View, open) {
		names, lines = append(names, t.Partition.String()), append(lines, t.advice()...)
	}
	var all notices
	all.add(slices.Compact(names), "Transactions that no coordinator will end", hangingAdvice+"\n"+strings.Join(lines, "\n"))
	return all
}

const hangingAdvice = `Consumers with read_committed stop at them. If the producer writes to the partition again, its next transaction decides the outcome of both.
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

// blocking returns the open transactions. It asks only about partitions in which one holds
// consumers back, because that request needs Read on the topic.
func (s Reader) blocking(v *View) (open []OpenTransaction) {
	led := map[kafka.BrokerID][]kafka.TopicPartition{}
	for _, p := range v.Partitions {
		led[p.Leader] = append(led[p.Leader], KeyOf(p.ID))
	}
	for _, b := range v.Brokers {
		if link := v.linkTo(b.ID); link != nil && len(led[b.ID]) > 0 {
			found, _ := s.openAt(link, s.unstable(link, led[b.ID]))
			open = append(open, found...)
		}
	}
	slices.SortFunc(open, func(a, b OpenTransaction) int {
		return cmp.Or(v.Index[a.Partition]-v.Index[b.Partition], cmp.Compare(a.CurrentTxnStartOffset, b.CurrentTxnStartOffset))
	})
	return open
}

// linkTo returns nil unless the broker has answered before.
func (v *View) linkTo(id kafka.BrokerID) *kgo.Broker {
	if r := v.Reports[id]; r != nil && r.Metadata != nil {
		return r.Link
	}
	return nil
}

// unstable returns the partitions whose last stable offset is below the high watermark.
func (s Reader) unstable(leader *kgo.Broker, keys []kafka.TopicPartition) (found []kafka.TopicPartition) {
	const consumer, latest, readCommitted = -1, -1, 1
	ends := s.Offsets(leader, keys, consumer, latest)
	req := s.offsetsRequest(keys, consumer, latest)
	req.IsolationLevel = readCommitted
	s.askOffsets(leader, req, func(key kafka.TopicPartition, p kmsg.ListOffsetsResponseTopicPartition) {
		if p.ErrorCode == 0 && p.Offset < ends[key] {
			found = append(found, key)
		}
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
	return s.openAt(link, []kafka.TopicPartition{key})
}

// openAt returns what it has found, and the first error.
func (s Reader) openAt(leader *kgo.Broker, keys []kafka.TopicPartition) (open []OpenTransaction, err error) {
	if len(keys) == 0 {
		return nil, nil
	}
	req := kmsg.NewPtrDescribeProducersRequest()
	client.ByTopic(keys, func(topic string, partitions []int32) {
		req.Topics = append(req.Topics, kmsg.DescribeProducersRequestTopic{Topic: topic, Partitions: partitions})
	})
	resp, err := s.AskOnce(leader, req)
	if err != nil {
		return nil, err
	}
	for _, t := range resp.(*kmsg.DescribeProducersResponse).Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == kerr.TopicAuthorizationFailed.Code {
				err = cmp.Or(err, errors.New("the user needs Read on the topic"))
			}
			err = cmp.Or(err, kerr.ForCode(p.ErrorCode))
			for _, producer := range p.ActiveProducers {
				if producer.CurrentTxnStartOffset >= 0 {
					open = append(open, OpenTransaction{Partition: kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}, Producer: producer})
				}
			}
		}
	}
	return open, err
}

// withoutCoordinator returns those of the transactions that are still open after their coordinator
// has said that it won't end them.
func (s Reader) withoutCoordinator(v *View, open []OpenTransaction) []OpenTransaction {
	s.AskCoordinators(v, open)
	open = slices.DeleteFunc(open, func(t OpenTransaction) bool { return t.Err != nil || t.Outcome == unclean.Running })
	again := map[kafka.TopicPartition][]OpenTransaction{}
	return slices.DeleteFunc(open, func(t OpenTransaction) bool {
		if _, asked := again[t.Partition]; !asked {
			again[t.Partition], _ = s.OpenTransactions(v, t.Partition)
		}
		return !slices.ContainsFunc(again[t.Partition], t.Unchanged)
	})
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
		missing = s.checkHiddenIDs()
	}
	for i := range open {
		t := &open[i]
		if t.State = states[t.ProducerID]; t.State != nil {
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
		if err = cmp.Or(err, kerr.ForCode(state.ErrorCode)); state.ErrorCode == 0 {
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
			return ErrHiddenTransaction
		}
	}
	return nil
}
