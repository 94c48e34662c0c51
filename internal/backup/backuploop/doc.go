// Package backuploop connects a backup to the real world: the clock, the brokers, the store that a
// URL names, and the file with the key. It decides nothing about a backup's content.
//
// A Network and a Login have goroutines, which their Close ends. Start with network.go.
package backuploop
