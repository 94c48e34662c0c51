// Package millions measures what the events of brokers cost the active controller of a very large
// cluster. It is the campaign millions of the Makefile.
//
// The controllers are real processes, of Highwater or Kafka. The brokers are imitated: they
// register and send heartbeats, but store nothing and don't read the metadata log.
package millions
