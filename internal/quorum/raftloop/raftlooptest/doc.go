// Package raftlooptest has a simple metadata log, for tests and for simulations of the protocol
// alone. Nodes use the log of package storage instead.
//
// The package starts no goroutines. It doesn't import raftloop, whose own tests use it.
package raftlooptest
