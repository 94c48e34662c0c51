// Package clitest runs a node within a test's process, and tools against it. The node stops when
// the test ends. Start reading at Start.
//
// The tests of package serve can't use it, because it formats the node's directory with that
// package. Package tooltest has the helpers that need no node.
package clitest
