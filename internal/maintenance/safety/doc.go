// Package safety decides whether an operator's step would hurt a cluster: Stop, Drain, Reassign,
// RemoveController and SetMinISR. Each takes a plain description of the cluster and returns a
// Verdict with reasons.
//
// A step is safe if it can be completed, the controllers keep a majority, and no partition is worse
// off during or after it. A partition is worse off if it stops accepting writes with acks=all, or
// if it loses its last in-sync replica. An unclean election is no remedy, because it loses records.
//
// The package assumes that new replicas on live brokers catch up, and that all other replicas
// outside of the ISR don't. It doesn't count on eligible leader replicas, which may keep a
// partition readable. A verdict is only as recent as the description, and reserves nothing.
// Liveness decides which voters and brokers a description may count as alive. Refetch uses it to
// decide whether a controller may give up its damaged metadata.
//
// The package is pure and doesn't modify its arguments. Start reading at steps.go.
//
// A voter that advertises a wrong address can still be in sync, because it connects to the active
// controller itself, but it can't take part in an election. So the active controller tries each
// voter's address, and stopping it gets a no unless a majority is reachable without it. An active
// controller of Kafka tries no addresses, and a restarted voter reports a new address only after
// two seconds.
package safety
