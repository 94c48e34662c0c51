// Package shareloop sends the requests that share groups need between brokers. States reaches the
// share coordinators, for group coordinators and for the leaders of partitions. DeadLetters writes
// to dead letter queues.
//
// States runs on the goroutines of its callers, of the shards, of package peer and of its retry
// timers. DeadLetters owns one goroutine for each share partition that has dead letters to write.
// Start with states.go.
package shareloop
