// Package aiven stores segments as the objects of Aiven's plug-in for Kafka's tiered storage, so
// that each can read what the other has uploaded. docs/contributors/format/remote-objects.md has
// the bytes.
//
// A segment is decoded as its manifest says, whatever the options are now. Nothing in a manifest is
// trusted before it has been checked against the catalogue's entry.
//
// The package starts no goroutines. Start at store.go, then read upload.go and read.go.
package aiven
