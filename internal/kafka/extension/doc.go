// Package extension declares all of Highwater's additions to Kafka's protocol. Kafka ignores each
// of them, or refuses it without a change. They are released, so their bytes never change.
// docs/contributors/internals/protocol-additions.md describes their contents.
package extension
