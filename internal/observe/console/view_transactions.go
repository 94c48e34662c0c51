package console

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
)

type transactionsPage struct {
	Transactions []transactionRow `json:"transactions"`
	Missing      []string         `json:"missing"` // why some may be missing
}

type transactionRow struct {
	ID          string   `json:"id"`
	State       string   `json:"state"`
	Coordinator int32    `json:"coordinator"`
	Producer    int64    `json:"producer"`
	Open        int64    `json:"open"` // for how many milliseconds; -1 if it has ended
	Timeout     int32    `json:"timeout"`
	Partitions  []string `json:"partitions"`
}

// transactionsView lists the transactional ids, the longest open transaction first.
func transactionsView(url.Values) (view, error) {
	return func(k *connection) (any, time.Duration, error) {
		l, err := k.layout([]string{})
		if err != nil {
			return nil, 0, err
		}
		page := &transactionsPage{}
		page.Transactions, page.Missing = askAll(l, func(id int32, link *kgo.Broker) ([]transactionRow, error) { return transactionsOf(k, id, link) })
		if k.lacksTransactionCoordinator() {
			page.Missing = append(page.Missing, "A coordinator of transactions is offline.")
		}
		slices.SortFunc(page.Transactions, func(a, b transactionRow) int { return cmp.Or(cmp.Compare(b.Open, a.Open), cmp.Compare(a.ID, b.ID)) })
		return page, pauseFor(len(page.Transactions)), nil
	}, nil
}

// lacksTransactionCoordinator asks about the topic only if a broker is fenced. It may not exist,
// which a healthy cluster would count as an error of the console.
func (k *connection) lacksTransactionCoordinator() bool {
	c, err := k.Admin.DescribeCluster(true)
	if err != nil || !slices.ContainsFunc(c.Brokers, func(b kmsg.DescribeClusterResponseBroker) bool { return b.IsFenced }) {
		return false
	}
	l, err := k.layout([]string{kafka.TransactionStateTopic})
	return err == nil && slices.Contains(slices.Collect(maps.Values(l.leaders)), int32(kafka.NoBroker))
}

func transactionsOf(k *connection, id int32, link *kgo.Broker) (rows []transactionRow, _ error) {
	listed, err := ask[*kmsg.ListTransactionsResponse](k, link, kmsg.NewPtrListTransactionsRequest())
	if err != nil {
		return nil, err
	} else if len(listed.TransactionStates) == 0 {
		return nil, codeError(listed.ErrorCode, nil)
	}
	req := kmsg.NewPtrDescribeTransactionsRequest()
	for _, t := range listed.TransactionStates {
		req.TransactionalIDs = append(req.TransactionalIDs, t.TransactionalID)
	}
	resp, err := ask[*kmsg.DescribeTransactionsResponse](k, link, req)
	if err != nil {
		return nil, err
	}
	for _, t := range resp.TransactionStates {
		row := transactionRow{ID: t.TransactionalID, State: t.State, Coordinator: id, Producer: t.ProducerID, Open: -1, Timeout: t.TimeoutMillis, Partitions: []string{}}
		if t.StartTimestamp > 0 && slices.Contains([]string{"Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence"}, t.State) {
			row.Open = max(time.Now().UnixMilli()-t.StartTimestamp, 0)
		}
		for _, topic := range t.Topics {
			for _, p := range topic.Partitions {
				row.Partitions = append(row.Partitions, fmt.Sprintf("%s-%d", topic.Topic, p))
			}
		}
		if t.ErrorCode == 0 { // otherwise it has just expired or moved
			rows = append(rows, row)
		}
	}
	return rows, nil
}
