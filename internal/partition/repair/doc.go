// Package repair decides which batches of other replicas may replace a damaged range of a log.
//
// A batch is only taken if it is committed on its replica, has the leader epoch that this log has
// for its offsets, and doesn't contradict the batch after it. Two logs with the same epoch at an
// offset had the same batch there. Only compaction can have changed it since. For a leader that is
// alone in the ISR, the batch need not be committed.
//
// Above its border, a log is the same on all replicas, so any of them can supply any batch. Below
// it, a range is only patched with proof. Otherwise one donor's whole compacted part takes the
// place of this log's. A patch without proof could lack a tombstone or an abort marker, or bring
// back a record whose tombstone is gone here.
//
// Records are lost only if every replica has answered that it lacks them.
//
// Everything is read twice: first to decide, so that nothing is written for a repair that can't
// succeed, and then to write. Equal results show that the replica wasn't compacted in between.
//
// The package is pure. Package scrub sends its requests and changes the files. Start reading at
// the table in plan.go.
package repair
