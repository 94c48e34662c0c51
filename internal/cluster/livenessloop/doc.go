// Package livenessloop drives a liveness.Machine in a node.
//
// The goroutines that see the evidence pass it to the Machine themselves, under a lock that nobody
// holds for long. One goroutine makes the ticks and hands out the results. Three others pass
// verdicts to the replicas and to the quorum, which may be waiting for a disk. Each probe of a
// directory has a goroutine too. Loop.Close stops them all.
//
// Start reading at Loop.run.
package livenessloop
