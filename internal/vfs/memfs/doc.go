// Package memfs is the disk of the simulator and of tests: a vfs.FS in memory that can inject
// errors and lose power. After a power failure, any subset of the unsynced writes and renames may
// survive, and the last write may be torn.
//
// Start reading at FS. The package starts no goroutines.
package memfs
