package maintain

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/cluster/unclean"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
)

const aboutCommitTransaction = `Commits a transaction that has lost its end marker in one partition. highwater doctor names such transactions.

  highwater commit-transaction --bootstrap-server HOST:PORT --topic orders --partition 0 --start-offset 42

Use it only if the transaction was committed in its other partitions. Consumers with read_committed then get its records,
which can't be undone. highwater transactions abort does the opposite.
The user needs ClusterAction or Alter on the cluster, and Read on the topic.
`

// RunCommitTransaction implements highwater commit-transaction. It is no command of
// kafka-transactions, whose messages list its commands.
func RunCommitTransaction(e *tool.Env) int { return runMaintenance(e, commitTransactionCommand) }

func commitTransactionCommand(m *maintenance) error {
	topic := m.Value("topic", "name", "REQUIRED: The topic.")
	partition := m.Value("partition", "number", "REQUIRED: The partition.")
	start := m.Value("start-offset", "offset", "REQUIRED: The transaction's first offset.")
	if err := m.parseArgs(aboutCommitTransaction); err != nil {
		return err
	}
	if len(m.Rest) > 0 {
		return fmt.Errorf("unexpected argument %q; --help lists the options", m.Rest[0])
	}
	name, err := m.Get(topic)
	number, hasNumber, badNumber := m.Long(partition)
	offset, hasOffset, badOffset := m.Long(start)
	if errors.Join(err, badNumber, badOffset) != nil || name == "" || !hasNumber || !hasOffset || number < 0 || number > math.MaxInt32 {
		return errors.New("name one transaction, for example with --topic orders --partition 0 --start-offset 42")
	}
	if err := m.connect(); err != nil {
		return err
	}
	key := kafka.TopicPartition{Topic: name, Partition: int32(number)}
	if err := m.commitTransaction(key, offset); err != nil {
		return fmt.Errorf("%v: %w", key, err)
	}
	m.Env.Printf("Committed the transaction from offset %d of %v.\n", offset, key)
	return nil
}

func (m *maintenance) commitTransaction(key kafka.TopicPartition, offset kafka.Offset) error {
	reader, v := clusterview.Reader{Links: m.Links, Lenient: true}, &clusterview.View{}
	if err := reader.ReadBrokers(v); err != nil {
		return err
	}
	open, err := reader.OpenTransactions(v, key)
	if err != nil {
		return err
	}
	open = slices.DeleteFunc(open, func(t clusterview.OpenTransaction) bool { return t.CurrentTxnStartOffset != offset })
	if len(open) == 0 {
		return fmt.Errorf("no open transaction starts at offset %d", offset)
	}
	reader.AskCoordinators(v, open)
	t := open[0]
	switch {
	case errors.Is(t.Err, clusterview.ErrHiddenTransaction):
		m.Env.Errorf("The coordinator wasn't asked whether the transaction still runs, because %v.", t.Err)
	case t.Err != nil:
		return fmt.Errorf("the transaction may still run, and its coordinator can't be asked: %w", t.Err)
	case t.Outcome == unclean.Running:
		return m.refuseCommit("The producer %q still has a transaction in %v, and its coordinator will end it.", t.State.TransactionalID, key)
	case t.Outcome == unclean.Aborted:
		return m.refuseCommit("The coordinator of %q has aborted this transaction. Use highwater transactions abort.", t.State.TransactionalID)
	}
	// It may have ended normally before the coordinator answered, and the next one may have begun.
	if open, err = reader.OpenTransactions(v, key); err != nil {
		return err
	} else if !slices.ContainsFunc(open, t.Unchanged) {
		return m.refuseCommit("The transaction has ended or grown meanwhile.")
	}
	p, _ := v.Partition(key)
	resp, err := m.AskOnce(v.Reports[p.Leader].Link, unclean.NewMarkerRequest(key, t.Producer, true))
	if err != nil {
		return fmt.Errorf("the marker may have been written or not; repeat the command: %w", err)
	}
	return markerError(resp.(*kmsg.WriteTxnMarkersResponse))
}

func (m *maintenance) refuseCommit(format string, args ...any) error {
	m.Env.Errorf(format+" Nothing was changed.", args...)
	return tool.Exit(1)
}

func markerError(resp *kmsg.WriteTxnMarkersResponse) error {
	for _, marker := range resp.Markers {
		for _, t := range marker.Topics {
			if len(t.Partitions) == 0 {
				continue
			}
			code := t.Partitions[0].ErrorCode
			if code == kerr.ClusterAuthorizationFailed.Code {
				return errors.New("the user needs ClusterAction or Alter on the cluster")
			}
			return kerr.ForCode(code)
		}
	}
	return errors.New("the leader's response doesn't name the partition")
}
