// Package clientconf validates the properties of Kafka's clients, with Kafka's names, defaults and
// messages, and converts them to franz-go options. It starts no goroutines. To understand it, start
// with New, then read Config.Options.
package clientconf
