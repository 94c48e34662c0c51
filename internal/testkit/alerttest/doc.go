// Package alerttest reads the cases for promtool in test/observe/metrics/testdata. With it, package
// arch demands that each alert fires in one case and stays quiet in a healthy one. Tests with a
// real node, mirror or backup check that it serves the series that the cases invent.
//
// Start reading at Cases. The package starts no goroutines.
package alerttest
