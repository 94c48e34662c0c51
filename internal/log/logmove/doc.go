// Package logmove copies a log to another directory while it is in use, and compares two copies.
//
// A copy has only caught up when all of it was read again and found equal. storage/move.go
// describes how it then takes the log's place. The package has no goroutines and no clock. Package
// replica decides what moves, and storageloop runs it.
//
// Start reading at copy.go. The tests under faults are in the packages storage and replica.
package logmove
