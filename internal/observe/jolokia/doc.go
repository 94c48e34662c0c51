// Package jolokia answers the requests of Jolokia's protocol that only read: read, search, list and
// version. Tools that would use JMX with Kafka find the same MBeans here.
//
// There is no MBean server. For each HTTP request, the caller adds the current values to a Beans.
// Only the rates of meters need state between requests. The package has no goroutines. Start
// reading at Agent, then answer.go.
package jolokia
