// Package telemetry decides which metrics each client should push to a broker, and which pushes the
// broker accepts (KIP-714). Its rules and error codes are those of Kafka's ClientMetricsManager.
//
// It is pure. Start reading at Registry. Label prepares an accepted push for package otlp, which
// sends it.
package telemetry
