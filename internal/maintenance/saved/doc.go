// Package saved reads the records in .diverged and .aside files, and finds out which of them their
// partition has lost.
//
// It changes nothing, and starts no goroutines. The caller provides the files and the way to the
// partition's log. Memory holds one batch of each file, one fetch, and a few bytes for each
// producer and each aborted transaction.
//
// Start reading at verdict.go, which has the rules, and then at Partition.Each.
package saved
