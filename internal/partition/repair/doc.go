// Package repair decides which batches of other replicas may replace a damaged range of a log.
//
// A batch is only taken if it is committed on its replica, has the leader epoch that this log has
// for its offsets, and doesn't contradict the batch after it. Two logs with the same epoch at an
// offset had the same batch there. Only compaction can have changed it since.
//
//   - A log that was never compacted takes a record for every damaged offset, from any replicas.
//   - A compacted log takes a range only if it is provably the same as the damaged one. Any other
//     may lack a tombstone or an abort marker, or bring back a record whose tombstone is gone here.
//   - Otherwise a compacted log is replaced from its start, with the batches of one replica.
//   - So is a log that has copied the work of another replica's cleaner.
//   - Records are lost only if every replica has answered that it lacks them.
//   - A gap counts as damage if other replicas have all of its records; see gaps.go.
//
// Everything is read twice: first to decide, so that nothing is written for a repair that can't
// succeed, and then to write. Equal results show that the replica wasn't compacted in between.
//
// The package is pure. Package scrub sends its requests and changes the files. Start reading at
// Replicas.Plan.
package repair
