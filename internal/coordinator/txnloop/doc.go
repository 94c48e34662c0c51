// Package txnloop connects transaction coordinators and partition leaders, in both directions.
// Markers sends the transaction markers of this broker's shards to the leaders and reports the
// results. Verifier queries a transaction's coordinator on behalf of a leader that is about to
// append transactional records.
//
// Neither has a goroutine. They run on the goroutines of the shards and of package peer. At most
// one request of each kind is in flight per broker. Items that arrive while a request is in flight
// are sent with the next one, so a slow broker receives a small number of large requests.
package txnloop
