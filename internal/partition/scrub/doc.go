// Package scrub finds damage in a broker's logs, and repairs it from other replicas.
//
// A Checker reads all segments of one log directory at a limited rate. A Repairer looks at what has
// been found or suspected in any directory. It asks the other replicas with a consumer's Fetch,
// which Kafka's followers answer too. Package repair decides which batches to take, and package
// repairlog changes the files.
//
// The package has no goroutines and no clock. Each Step blocks in the functions of Options. Package
// storageloop calls it in a node, and the simulator as a coroutine. Start reading at Repairer.Step.
package scrub
