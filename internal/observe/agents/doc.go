// Package agents serves the ports that Java's agents and plug-ins would open inside Kafka:
// jmx_exporter's, Jolokia's, and that of Strimzi's metrics reporter.
//
// A port has the host, TLS, login and policy that its settings ask for, or it stays closed. That
// never keeps a node from starting. The start and `config check` both call Find, so they name the
// same problems.
//
// The goroutines belong to the observe.Server of each port. Start reading at Find.
package agents
