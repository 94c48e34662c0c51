// Package tiered tests tiered storage with real processes: against S3 servers that fail, and
// next to Kafka with Aiven's plug-in. The history test on tiered topics is in test/faults/chaos.
package tiered
