// Package growth looks for what grows when it shouldn't: with time in TestSoak, and faster than the
// size in TestPartitions and TestConnections. They are the campaigns soak and size of the Makefile.
// With -profiles DIR, they save the nodes' heap and goroutines.
package growth
