// Package describe has what a standby and a backup know about another cluster: its brokers, and a
// Catalog of its topics, configs, ACLs and quotas. It reads them by Kafka's admin requests, and
// each caller decides what a refusal means.
//
// It has no goroutines, and sends through a function of its caller. Start with Catalog and Reader.
package describe
