// Package telemetry decides which metrics each client should push to a broker, and which pushes the
// broker accepts (KIP-714). Its rules and error codes are those of Kafka's ClientMetricsManager.
//
// It is pure. Start reading at Registry. Label prepares an accepted push for package otlp, which
// sends it.
//
// A client may push once in each interval, and a last time when it closes. More gets
// THROTTLING_QUOTA_EXCEEDED. A push above telemetry.max.bytes gets TELEMETRY_TOO_LARGE, or
// INVALID_RECORD if it is only too large after decompression. A broker knows 16,384 clients. Beyond
// that it forgets the one that has been silent longest, whose pushes still work.
package telemetry
