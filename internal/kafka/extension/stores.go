package extension

import "github.com/highwater/highwater/internal/kafka"

// StoresQuery is the query of calls.RefusedStores.
type StoresQuery struct {
	Controllers bool `json:"controllers,omitempty"` // the broker also asks the voters
}

// RefusedStore says why a listener doesn't use the TLS stores that its files have now. The answer
// to a StoresQuery is a list of them.
type RefusedStore struct {
	Node     kafka.BrokerID `json:"node"`
	Listener string         `json:"listener"`
	Reason   string         `json:"reason"`
}
