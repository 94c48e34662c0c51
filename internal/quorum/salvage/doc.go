// Package salvage creates a new controller quorum from the remains of a lost one.
//
// Every node of a cluster, including the brokers, has a copy of the metadata log. Read examines a
// copy. Best selects the most complete one, and Compare reports whether it may be missing records.
// Start creates the directory of a new controller that starts from that copy. A Backup keeps one
// more copy in another directory while a node runs.
//
// The new log starts with a snapshot whose epoch is far above all epochs of the old quorum.
// Therefore brokers load it regardless of their current state, and a single controller of the old
// quorum that returns can't become the leader. However, a majority of the old controllers could
// still elect a leader among themselves.
package salvage
