// Package assembly builds a broker from a disk, a clock and a network. Package node passes real
// ones, with goroutines behind them. The simulator passes its own, which run in one thread. So both
// get the same replicas, the same configuration of each log, and the same order of metadata.
//
// It starts no goroutine. Start reading at broker.go.
package assembly
