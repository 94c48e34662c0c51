// Package standby tests highwater standby with real processes, three client libraries, Streams,
// Connect, Flink, and Kafka.
package standby
