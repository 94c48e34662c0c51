// Package zksim simulates a migration from ZooKeeper, and interrupts it at random moments. It has
// one thread and a virtual clock, so a seed reproduces a run.
//
// The controller, its Decider, the migration's Driver and the metadata are the real code. The rest
// are models of Kafka 3.9: ZooKeeper, its controller, brokers in three modes with replicated logs,
// and a quorum whose leaders can be deposed. An operator migrates the cluster or goes back, while
// clients write records and change the metadata. The checks are Z1 to Z9 in
// docs/contributors/internals/invariants.md.
//
// Kafka's protocol has gaps that no controller can close. The models have them too. A run counts
// them in its Stats, under names that begin with "gap:", and excuses only what each gap explains.
//
// Start reading at cluster.go, then operator.go and check.go.
package zksim
