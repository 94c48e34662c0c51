package client

import (
	"context"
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
	var out []ListedTransaction
	for _, id := range ids {
		r, err := a.try("listTransactions", a.Timeout, func(ctx context.Context) (kmsg.Response, error) {
			b, err := a.node(ctx, id)
			if err != nil {
				return nil, err
			}
			resp, err := req.RequestWith(ctx, b)
			if err == nil && resp.ErrorCode == kerr.CoordinatorLoadInProgress.Code {
				err = notReady{resp.ErrorCode}
			}
			return resp, err
		})
		if err != nil {
			return nil, err
		}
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
