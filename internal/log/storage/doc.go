// Package storage keeps partition logs on disk and manages the log directories containing them.
// File contents and names are those of Kafka.
//
// A Log stores one partition. It has a single writer at a time. Its own mutex guarantees that,
// although in practice the caller already holds the replica lock. Any number of readers can use it
// without waiting for the writer: the list of segments is immutable and replaced through an atomic
// pointer, and one atomic word contains the readable size of the active segment. Read returns a
// byte range of a file for sendfile. No file is mapped into memory, and an idle partition needs no
// file descriptor. Files are opened through Files, a bounded cache.
//
// A Log consists of parts with their own state, such as segmentList, snapshotFiles, missingRecords
// and tierMarks. A part gets the folder or the values that it needs, and never the Log. Health and
// Tier are no parts. They are views that group operations on the whole log.
//
// A Dir is one log directory with its lock, meta.properties, checkpoints, clean-shutdown mark and
// Logs. Neither Dirs nor Logs do any background work; package storageloop calls Flush,
// DeleteOldSegments, Checkpoints.Write… instead. This package has no goroutines and no clock:
// callers pass the time as `now`. It accesses the disk only through a vfs.FS.
//
// The package guarantees:
//
//   - After a crash, Open returns a prefix of what was appended. It contains everything up to the
//     recovery point, that is, everything for which Flush returned. Opening the log again changes
//     nothing.
//   - A batch that failed its check is never served. Read returns a *CorruptError with the file and
//     the position.
//   - After a failed write or sync the log rejects every append (ErrFailed) because the state of
//     the disk is no longer known. A write that only lacks space is different; see space.go.
//     After the next Open, its bytes count as synced only once they have been written again.
//   - Kafka can take over the directory at any time.
//
// The packages logfile, producer, disk and segment are below this one, and compaction and logmove
// above it. Sealed segments are only replaced through a Rewrite.
//
// Start reading at log.go, then append.go, read.go and recover.go. For log directories, read dir.go
// and checkpoints.go, and for damaged segments damage.go.
package storage
