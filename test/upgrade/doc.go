// Package upgrade tests that this version keeps what earlier releases offered. It opens the data
// directories that each release has written, and looks for each of its tools, options, config keys,
// routes and metrics. It also goes on with a primary and its standby, restores backups, and starts
// a killed node. The files are testdata/data/highwater-*. TestFormats pins the names in what we
// store and send.
//
// TestUpgrade in package scenarios upgrades a running cluster node by node.
//
// Start reading at TestReleases. Goroutines end with the test.
package upgrade
