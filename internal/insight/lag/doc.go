// Package lag decides how far a group is behind, and why.
//
// A group's coordinator knows its commits and members. The partitions' leaders know what waits
// after each commit. Together these are the Facts, from which Judge makes a Group with one cause.
// The tool, doctor, the console and the metrics all show that result. Losses remembers the offsets
// that were deleted before a group had read them.
//
// The package is pure; observe/lagloop gathers the facts. Start at judge.go.
package lag
