// Package fsck checks log directories offline: every file, every checksum and every reference
// between files. It never modifies anything. Each finding describes what Kafka would do at its next
// start, and what Highwater does if that is different.
//
// Start reading at Check.Run in check.go. It reads the top level of each log directory (dir.go),
// then the metadata log (metadata.go), then all other partitions (partition.go, batches.go).
// scan.go finds batches in files in which any byte may be wrong. compare.go compares the batches
// with indexes, snapshots and checkpoints. start.go runs the code of Highwater's startup on an
// in-memory copy. Run starts all goroutines of this package and waits for them.
package fsck
