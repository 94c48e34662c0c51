// Package cutlog reads from a log what package cut decides on, and says how a cut changes the log's
// batches. It writes nothing. read.go has the first part, and edit.go the second.
// positions.go has the rules for groups.
package cutlog
