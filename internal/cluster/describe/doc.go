// Package describe reads another cluster's configs, ACLs, quotas and offsets by Kafka's admin
// requests. A standby of Kafka and a backup use it, and each decides what a refusal means.
//
// It has no goroutines, and sends through a function of its caller. Start with Reader.
package describe
