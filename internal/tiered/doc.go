// Package tiered has the rules of tiered storage (KIP-405), and Kafka's catalogue of remote
// segments in __remote_log_metadata.
//
// A Catalog is the result of replaying one partition of that topic. Nothing fences an old leader's
// uploads, so the catalogue may list records that a log never had. A View therefore joins it with
// the leader epochs of one log, and all decisions are methods of a View.
//
// Start reading at view.go. Package remote carries the decisions out.
package tiered
