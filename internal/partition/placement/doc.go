// Package placement decides which of a broker's log directories holds a partition's log: where a
// new log is created, which of two logs stays, and which logs are set aside. It also remembers why
// a partition has no log in service.
//
// It deletes a log by itself only if another log has all its records. It creates no empty log for
// a replica whose records may be in a directory that is offline, or whose only copy may be on a
// missing disk.
//
// The package knows logs and metadata, but no replicas. It starts no goroutines, and doesn't read
// the clock. Start reading at Dirs.Candidates, and then at start.go.
package placement
