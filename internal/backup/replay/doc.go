// Package replay restores one topic of a point into a running cluster of Highwater or Kafka. It
// creates a topic, and produces the committed records to it. It changes no other topic.
//
// If Plan.Run succeeds, each partition begins with exactly the original's records, in their order,
// with their keys, headers and times. A restore that has failed can be resumed.
//
// Its goroutines come from a backup.Runtime, and end before a call returns. Start with plan.go.
package replay
