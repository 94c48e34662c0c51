// Package operations follows the runbooks, and the guides to failures and maintenance, on real
// processes. Package manual explains how, and how to update a page's output.
//
//	go test -tags integration ./test/manual/operations
//	go test -tags system ./test/manual/operations
//
// The second command needs root, for a full and a slow volume. Start reading at cluster.
package operations
