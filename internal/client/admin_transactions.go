package client

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kerr"
)

// ListedTransaction is a transactional id and its coordinator.
type ListedTransaction struct {
	kmsg.ListTransactionsResponseTransactionState
	Broker int32
}

// ListTransactions requests the transactions of all brokers.
func (a *Admin) ListTransactions(req *kmsg.ListTransactionsRequest) ([]ListedTransaction, error) {
	ids, err := a.brokers("listTransactions(api=METADATA)")
	if err != nil {
		return nil, err
	}
	responses, err := a.Brokers("listTransactions", ids, func(int32) kmsg.Request { return new(*req) }, func(r kmsg.Response) int16 {
		if code := r.(*kmsg.ListTransactionsResponse).ErrorCode; code == kerr.CoordinatorLoadInProgress.Code {
			return code
		}
		return 0
	})
	if err != nil {
		return nil, err
	}
	var out []ListedTransaction
	for i, r := range responses {
		id := ids[i]
		resp := r.(*kmsg.ListTransactionsResponse)
		if resp.ErrorCode != 0 {
			return nil, Exception("KafkaException", fmt.Sprintf("ListTransactions request sent to broker %d failed with an unexpected exception", id))
		}
		for _, t := range resp.TransactionStates {
			out = append(out, ListedTransaction{t, id})
		}
	}
	return out, nil
}

// InTransaction sends a request that is part of a transaction to a coordinator.
func (a *Admin) InTransaction(call string, kind int8, key string, req kmsg.Request, codeOf func(kmsg.Response) int16) error {
	code := func(r kmsg.Response) int16 {
		switch c := codeOf(r); c {
		case kerr.ConcurrentTransactions.Code, kerr.UnknownTopicOrPartition.Code:
			return kerr.CoordinatorLoadInProgress.Code // a retriable error so that the request is sent again
		default:
			return c
		}
	}
	r, _, err := a.CoordinatorOf(call, kind, key, req, code)
	if err != nil {
		return err
	}
	if err := CodeError(code(r), nil); err != nil {
		return err
	}
	return nil
}
