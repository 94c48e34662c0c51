// Package fetchloop copies partitions from their leaders. It sends the requests, while package
// replica processes the responses and writes the records.
//
// Loop tracks the roles of all replicas and assigns each follower to a fetcher. There are
// Options.Fetchers fetchers per leader and log directory. A fetcher is a goroutine with its own
// connection and its own fetch session (KIP-227). It sends a Fetch request, which the leader holds
// until there is new data, and passes the response to the replicas. A fetcher ends after a minute
// without replicas. Loop.Stop stops the fetchers and waits for them.
//
// Replicas that catch up have as many fetchers again, which are connected only while they have work
// (lanes.go). A partition that lags asks for more at a time (window.go).
//
// Role changes are never delayed by a pending fetch. If a fetcher is assigned a new partition while
// the leader is holding its request, it sends another one without waiting. A Highwater leader then
// responds to the first request immediately. A Kafka leader doesn't read the second request until
// it has responded to the first one, which takes at most replica.fetch.wait.max.ms.
//
// A truncation after a diverging epoch or OFFSET_OUT_OF_RANGE runs on its own goroutine, so that it
// doesn't delay other partitions.
//
// Copier implements the protocol. The fetcher around it owns the connection.
//
// Start reading at fetcher.run. Copier.take shows the meaning of each error.
package fetchloop
