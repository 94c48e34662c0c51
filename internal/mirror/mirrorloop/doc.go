// Package mirrorloop runs the flows of package mirror against real clusters, with franz-go.
//
// The processes of a flow join a group on its target. Each generation of the group gives a process
// a turn with one task (group.go). During a turn, the process copies its partitions in sessions. A
// session has a fixed list of partitions, starts at the saved positions, and ends at any change or
// error (session.go). So there is one way to recover from everything: start the next session. The
// first task also does the periodic jobs (jobs.go).
//
// StatusOf and Switch look at flows that run elsewhere. They ask only the clusters.
//
// Service.Run starts one goroutine for each flow, which starts and waits for those of its turns.
// Start reading at service.go.
package mirrorloop
