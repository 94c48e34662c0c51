// Package recovery decides where a log ends after a crash. It is pure: package storage reads the
// files, asks here, and carries out the verdict.
//
// Recovery reads each segment that may have unsynced batches, oldest first. It stops at the first
// batch that is incomplete, has a wrong checksum, or doesn't continue the one before. The first row
// that applies gives the verdict:
//
//	   at a bad batch (AtBadBatch)                                        verdict
//	1  It begins a torn tail.                                             EndAtTear
//	2  It was synced, unless a replica's last file ends inside it.        KeepDamage
//	3  It is in the metadata log, and a sync may have covered it.         EndInDoubt
//	4  Anything else.                                                     EndSegment
//
//	   after the intact batches (AfterSegment)
//	5  Only zeros follow, and the next segment continues exactly.         TrimZeros
//	6  Any other tail follows.                                            EndLog
//	7  Unsynced records are lost, and the log can't go on without them.   EndLogAtGap
//	8  A replica has lost records before the next segment.                MarkGap
//	9  Anything else.                                                     GoOn
//
// After KeepDamage, a replica is scanned, and its recovery goes on after the damage. Other logs
// don't open. After the other verdicts at a bad batch, rows 5 and 6 decide.
//
// Two rules hold for all rows. A whole batch below the recovery point is never truncated, because
// it was synced and may have been acknowledged. And package storage sets aside what a verdict takes
// from the log, unless that is only an unfinished write at its very end.
//
// Start reading at AtBadBatch.
package recovery
