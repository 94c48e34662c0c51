// Package logs puts Highwater and Kafka through the same everyday incidents, and looks for the same
// facts in their logs. Kafka only runs without -short. It also reads the timeline of a cluster.
package logs
