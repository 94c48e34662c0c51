// Package shareloop sends the requests that share groups need between brokers. States reaches the
// share coordinators, for group coordinators and for the leaders of partitions.
//
// The package has no goroutines. It runs on those of its callers, of the shards, of package peer
// and of its retry timers. Start with states.go.
package shareloop
