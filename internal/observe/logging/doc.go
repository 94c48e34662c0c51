// Package logging writes a node's log in the format of Kafka's default log4j configuration or as
// JSON, and holds the levels that tools can change at runtime (KIP-412).
//
// It has no goroutines. Start reading at Component, then Named and Loggers.
package logging
