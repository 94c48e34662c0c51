// Package config defines all properties of Kafka 4.4: those of brokers and controllers, topics,
// groups, client metrics and quotas. It parses and validates them as Kafka does, with the same
// error messages, and reads .properties files. It also tracks the source of each value: topic,
// dynamic broker config, dynamic cluster default, static file, or default. DescribeConfigs returns
// this information. The reference page in the docs is generated from the tables in this package.
//
// The package is pure: it has no side effects. Config providers can refer to files, directories and
// environment variables, which the package only reads through functions provided by the caller.
//
// Where to start:
//
//   - Key and Table (key.go) describe properties. The tables themselves are in table_broker.go,
//     table_topic.go and so on.
//   - properties.go parses a file.
//   - Broker (broker.go) is a node's complete configuration, with a typed method for each key
//     that is in force. After a change to a table, go generate renews these methods. validate.go
//     validates the configuration.
//   - report.go explains a file for `config check`. plugins.go, losses.go and variables.go say what
//     takes the place of a plug-in, and what is lost with a key or variable that has no effect.
//   - describe.go and topic.go look up values and their sources.
//   - dynamic.go defines what can be changed while a node is running.
package config

//go:generate go run ./gen
