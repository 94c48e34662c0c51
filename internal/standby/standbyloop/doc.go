// Package standbyloop gives a standbyagent.Agent its goroutines and its connections to the other
// cluster. It has none of either until the cluster is in a pair, or a query arrives. Start with
// loop.go.
package standbyloop
