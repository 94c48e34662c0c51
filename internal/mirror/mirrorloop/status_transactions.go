package mirrorloop

import (
	"context"
	"fmt"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
)

// OpenTransaction is the transaction on the source before which the copy of a partition waits.
type OpenTransaction struct {
	Offset kafka.Offset `json:"offset"` // of its first record
	// ProducerID is -1, and TransactionalID empty, if the source doesn't tell.
	ProducerID      int64  `json:"producerId"`
	TransactionalID string `json:"transactionalId"`
}

// Producer names whose transaction it is, as far as that is known.
func (t *OpenTransaction) Producer() string {
	switch {
	case t.TransactionalID != "":
		return "the transactional id " + strconv.Quote(t.TransactionalID)
	case t.ProducerID >= 0:
		return fmt.Sprintf("producer %d", t.ProducerID)
	}
	return "an unknown producer"
}

// nameTransactions fills in the producers. Errors only leave them unknown, because a mirror needs
// no permission for transactional ids, and a hanging transaction has none.
func (c *cluster) nameTransactions(ctx context.Context, open map[kafka.TopicPartition]*OpenTransaction) {
	if len(open) == 0 {
		return
	}
	describe, list := kmsg.NewPtrDescribeProducersRequest(), kmsg.NewPtrListTransactionsRequest()
	client.ByTopic(client.SortedPartitions(open), func(topic string, ids []int32) {
		describe.Topics = append(describe.Topics, kmsg.DescribeProducersRequestTopic{Topic: topic, Partitions: ids})
	})
	described, _ := describe.RequestWith(ctx, c)
	if described == nil {
		return
	}
	for _, t := range described.Topics {
		for _, p := range t.Partitions {
			txn := open[kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}]
			for _, producer := range p.ActiveProducers {
				if txn != nil && producer.CurrentTxnStartOffset == txn.Offset {
					txn.ProducerID, list.ProducerIDFilters = producer.ProducerID, append(list.ProducerIDFilters, producer.ProducerID)
				}
			}
		}
	}
	if len(list.ProducerIDFilters) == 0 {
		return
	}
	ids := make(map[int64]string)
	if listed, _ := list.RequestWith(ctx, c); listed != nil {
		for _, state := range listed.TransactionStates {
			ids[state.ProducerID] = state.TransactionalID
		}
	}
	for _, txn := range open {
		txn.TransactionalID = ids[txn.ProducerID]
	}
}
