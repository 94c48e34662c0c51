// Package cut finds a consistent cut through the copy of a cluster whose logs end at different
// times. It is pure. Package cutlog reads and changes the logs.
//
// A cut keeps five promises:
//
//  1. A transaction is committed in all its partitions, or in none.
//  2. No committed transaction was decided after a commit that is aborted or lost.
//  3. Every commit stays that was decided before the first one that may be incomplete.
//  4. A group's offsets are no newer than the oldest copy, which may have its output.
//  5. No group is further than it was, and none loses its position.
//
// All times are in milliseconds, by the clocks of the source. Start with cut.go for the result,
// find.go for the search, and review.go for the verdict on one transaction.
// live.go has the search of a backup, whose source still answers. README.md has the reasons.
package cut
