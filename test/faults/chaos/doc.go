// Package chaos contains black-box tests that inject faults into nodes. They repeatedly kill nodes
// under load, damage their files, and start them with configurations they must refuse. Afterwards,
// every acknowledged record must still be present exactly once and in order.
//
//	go test -tags integration ./test/faults/chaos -run Kill -rounds=200 -timeout=1h
//	go test -tags integration ./test/faults/chaos -broker=kafka
//	go test -tags system ./test/faults/chaos -run History -faults=100 -keep-history=DIR -timeout=1h
//	go test -tags system ./test/faults/chaos -run Failover -failovers=3 -failures=zone -v
//
// The tests that mount disks or cut networks need root, and have the tag system. -broker=kafka runs
// a test against the real Kafka, to check the test. Durations are only logged, unless -timed or a
// test's own flag asks for a limit. The Makefile has the flags for long runs. -short runs fewer
// rounds, under a lighter load.
//
// TestHistory records what clients see while real processes are killed, paused, disconnected,
// restarted in turn and given other replicas. Each node has its own ext4 image, which loses power,
// fills up or slows down. -keep-history=DIR saves the history and the nodes' files of a failed run.
// -together adds compaction, damaged and lost segments, racks, replaced brokers, and switchovers to
// a standby. With -tiered, a failing S3 takes the standby's place. -modelled puts the nodes on the
// hardware of package rig. -backup runs a backup meanwhile, and restores some of its points.
//
// Start reading at TestKill, for clusters at TestClusterKill, and for groups and transactions at
// TestHistory. The producers' goroutines finish before the log is read back.
package chaos
