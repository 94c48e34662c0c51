// Package pairsim simulates a primary and its standby in one thread. It runs the real controllers,
// replicas, logs, Fetch handlers and agents. A cluster's metadata log is a list of images, which
// its brokers apply late. All of it is in the tests; start with model_test.go.
package pairsim
