// Package serve implements the tools that prepare, run and stop nodes: storage, server-start,
// server-stop, container, config check, metadata-rewind and quorum-recover. It is the only package
// of tools that imports package node.
//
// Start reading at RunServerStart. A tool stops the nodes, processes and goroutines that it starts,
// unless it is asked to leave a daemon behind.
package serve
