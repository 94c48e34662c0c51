// Package tieredmsg has the questions and answers about tiered storage that tools and brokers
// exchange, as JSON in tagged fields. They stand apart from package tiered,
// because a replica answers them, and tiered storage builds on replicas.
package tieredmsg
