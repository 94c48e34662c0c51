// Package maintain implements our own tools for a running cluster: safe, drain, balance, roll and
// doctor. They read a view of the cluster, let packages safety and balance decide, and carry out
// the result.
//
// Session offers their steps to the jobs of the Helm chart.
//
// Start reading at maintenance.go, then at a tool's Run function. A tool waits for the goroutines
// with which it asks all brokers at once.
package maintain
