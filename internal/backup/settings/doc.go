// Package settings reads all of a point but its logs, from Kafka 3.9 or later and from Highwater.
//
// It changes nothing in the source, and returns secrets only if it is asked to. What the source
// refuses becomes a lack. Any other failure is an error, so that it isn't taken for an empty list.
// The package has no goroutines. Start with Source.Read.
package settings
