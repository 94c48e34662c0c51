// Package standby tests highwater standby with real processes, three client libraries, and Kafka.
package standby
