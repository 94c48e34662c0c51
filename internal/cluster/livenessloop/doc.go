// Package livenessloop drives a liveness.Machine in a node.
//
// The goroutines that see the evidence pass it to the Machine themselves, under a lock that nobody
// holds for long. One goroutine makes the ticks and hands out the results. A second one passes the
// verdicts on followers to the replicas, because a replica may be waiting for its disk. Loop.Close
// stops both.
//
// Start reading at Loop.run.
package livenessloop
