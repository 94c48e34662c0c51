// Package unfriendly lets a cluster with TLS, logins, ACLs and a backup live through bad times.
// Nodes are killed or lose power, and clients idle, stall and crash. Meanwhile the cluster goes
// from the last release to this one, and back. TestStandby does that with a standby, and TestTiered
// with tiered topics.
//
// Both are skipped without -duration, which says for how long the faults go on. -seed chooses the
// faults. Go's -artifacts keeps the nodes' files, and the output of all their processes.
//
// Start reading at the story in unfriendly_test.go. ledger_test.go has the rules for records.
package unfriendly
