// Package remote moves a broker's records to remote storage and back. It is Kafka's
// RemoteLogManager. Package tiered makes the decisions, and a tiered.Store keeps the objects.
//
// The work is written as plain functions that block on the store and on the catalogue's topic. They
// hold no lock meanwhile. The package starts them through Options.Go, so that package tieredloop
// can run them as goroutines, and the simulator one step at a time.
//
// Start reading at manager.go, then round.go, upload.go and delete.go. Requests enter at read.go,
// search.go and prefix.go, and wait in downloads.go. readers.go joins reads with package readcache.
package remote
