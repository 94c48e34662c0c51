// Package storeconf builds the remote store that a broker's configuration describes, from the keys
// of Aiven's plug-in.
//
// It reads the files with keys and credentials, but touches neither the network nor the store. A
// key that nothing reads is an error, because it may be a mistyped prefix or encryption. Package
// config lists those that are safe to ignore. Start at [Open].
package storeconf
