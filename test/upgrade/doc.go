// Package upgrade tests what releases promise. It opens the data directories that each release has
// written, goes on with a primary and its standby, restores backups, and starts a killed node. The
// files are testdata/data/highwater-*. TestFormats pins the names in what we store and send.
// TestInterfaces looks for the last release's tools, options, config keys, routes, metrics and
// runbooks.
//
// TestUpgrade in package scenarios upgrades a running cluster node by node.
//
// Start reading at TestReleases. Goroutines end with the test.
package upgrade
