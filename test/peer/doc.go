// Package peer runs brokers as processes for black-box tests and benchmarks. Apache Kafka and
// Highwater have the same interface, so a test for Highwater can first be validated against Kafka
// itself.
//
// A Node is a formatted combined node on 127.0.0.1 with its own directory. Start, Stop and Kill may
// be called repeatedly. A Cluster starts, stops and freezes several nodes of a test together, and
// waits for their metadata. Tools is a warm JVM that runs Kafka's own tools and our single-file
// Java clients. The script install in this directory downloads Kafka's jars from the Maven registry
// into the user's cache directory. The scripts kafka and cluster provide the same functions on the
// command line.
//
// A Cluster is also the client of a test. Client returns one of franz-go, with the options that the
// suite has put into ClientOptions. Create, Produce and Committed create, write and read a topic.
// Run and Await check the exit status and output of one of Highwater's tools.
// A Member is a process that writes and reads with another library, such as an old one.
//
// Start reading at Node in peer.go. The package's goroutines only wait for processes, and end with
// them.
package peer
