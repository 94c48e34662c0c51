// Package compaction removes the records of a log that later ones with the same key have replaced.
//
// It changes the log only through a storage.Rewrite, so no error and no crash loses a record. It
// has no goroutines and no clock. Package storageloop chooses the log and limits the rate.
//
// Start reading at cleaner.go. The model that tests it under power failures is in package storage,
// because it also checks the log's private state.
package compaction
