// Package liveness decides which other nodes have failed. Every node runs one Machine. It takes all
// evidence as events, and gives verdicts to the controller and to the leaders of partitions.
//
// The obvious way is to connect to a node, and to call it dead if that fails. But a proxy or a
// firewall can refuse connections for a healthy node, and a host without power refuses nothing. So
// the evidence here is the traffic that flows anyway: heartbeats, metadata fetches and replica
// fetches. A node sends pings only while that traffic is overdue or a connection has closed.
//
// Two brokers are neighbors if one follows the other. A broker that misses a neighbor reports that
// in its heartbeats, and is then a witness. The rules are:
//
//   - Any sign of life cancels all evidence against a node.
//   - A broker is absent if the active controller misses it, and so does every neighbor that can
//     report. It is missed after its silence, or at once if its connections have closed.
//   - Its process has ended if, in addition, its address has refused connections for a second.
//   - A leader may remove a follower that has sent it nothing for the follower's silence.
//   - But if no follower fetches although they answer pings, the leader hands over instead.
//   - A node that was paused, or that heard from nobody, collects its evidence again.
//   - A leader can be replaced only if the controller and enough followers miss it. It knows that
//     they don't while one of them has answered a request that it sent less than its silence ago.
//   - A log directory is impaired if it is slow or full, which package dirhealth decides. The
//     other brokers then probe their disks.
//   - One that is only busy keeps its leaders.
//   - A broker that finishes no requests of clients counts as having slow directories.
//
// A broker's silence is part of its registration, so that all nodes use the same value. A broker
// without one, such as Kafka's, is never missed for being silent, and is no witness.
//
// Sessions remain Kafka's: only heartbeats extend them, and package controller keeps them. That
// package and package replication decide what a verdict means for each partition.
//
// The package is pure. Package livenessloop drives it. Start reading at event.go, then machine.go
// (evidence), judge.go (verdicts), and lease.go, disks.go, load.go and clients.go (the last rules).
package liveness
