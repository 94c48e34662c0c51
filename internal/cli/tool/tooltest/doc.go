// Package tooltest runs a tool within a test's process, and writes the files that tools read. It
// has no goroutines. For tools that need a node, see package clitest.
package tooltest
