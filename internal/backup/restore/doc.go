// Package restore fills an empty cluster with a point of a backup.
//
// It remembers nothing: the cluster's metadata names the point, and the ends of its logs say what
// is left. So a restore may be interrupted or repeated at any time, or run twice at once. Its
// goroutines and its clock are those of a backup.Runtime.
//
// Start with restore.go. Package standby has the cluster's decisions, and README.md the reasons.
package restore
