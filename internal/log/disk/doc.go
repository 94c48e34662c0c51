// Package disk manages the two things that logs can run out of: file descriptors and free space.
//
// A Cache keeps a bounded number of files open for all logs of a node, and never closes one that is
// in use. A Space decides who may use the last free space of a log directory. The cache's file
// system repeats a call that lacked either, because a roll or a truncation can't be undone halfway.
//
// A Stream reads records through its directory's Scheduler, and Depth decides how many reads the
// disk gets at a time.
//
// The package has no goroutines. Its owner calls Space.Check, and supplies the functions that wait.
// Start reading at cache.go or space.go.
package disk
