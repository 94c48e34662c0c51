// Package growth looks for what grows when it shouldn't: with time in TestSoak, and faster than the
// size in TestPartitions and TestConnections. They are the campaigns soak and size of the Makefile.
// With -profiles DIR, they save the nodes' heap and goroutines.
//
// TestSoak lets applications with their own topics, groups and transactional ids come and go. It
// fails if memory, goroutines, descriptors, series or disk grow by a tenth between the last two
// quarters, or the p99 doubles. The other two print their costs next to those of a tenth of the
// size.
package growth
