// Package extension declares Highwater's additions to Kafka's protocol, except for the table in
// package calls. Kafka ignores each of them, or refuses it without a change. They are released, so
// their bytes never change.
// docs/contributors/internals/protocol-additions.md describes their contents.
package extension
