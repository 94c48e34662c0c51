// Package timeline describes what has changed in a cluster, and who changed it. The same events
// become the log's lines about changes, and the answer to a Query.
//
// Every node turns the committed metadata records into events, with a Describer. So a refused or
// validate-only request has no event, and a failover loses none. Records name no user: only the
// controller that wrote them knows their Author. Handlers add the changes that leave no metadata
// record. Each node keeps its newest events in a Ring, and a client joins the rings with Merge.
//
// An event never contains a secret. The package is pure. Start reading at event.go.
package timeline
