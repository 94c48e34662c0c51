// Package streams makes the decisions for groups of Kafka Streams applications (KIP-1071). It is
// pure. Package group holds the members and writes the records.
//
// An application sends its Topology: subtopologies, and the topics that they read and write.
// Topology.Plan derives the number of tasks and the internal topics from it. Assign distributes the
// tasks, and Progress.Advance moves one member towards its share, so that no task is ever active on
// two members. Read the files in this order: tasks.go, topology.go, plan.go, assign.go,
// progress.go.
package streams
