// Package metalog decides what a start does with a metadata log that is missing, short or damaged.
// Package node and the simulator both run it.
//
// If the node is the only controller, nobody else has the metadata. Without the log, every
// partition would be set aside as a stray, and the cluster would restart from scratch under the
// same name. So the node refuses to start.
//
// Otherwise the node can fetch the metadata from the other controllers. If the log is missing, it
// does so at once. If the log is damaged, the node sets it aside first. A controller does that only
// if the others have a quorum without it, because a majority must keep its logs. In both cases a
// controller doesn't vote until it has caught up.
//
// Start reading at start.go. The package starts no goroutines.
package metalog
