// Package inspect implements the tools that read logs, metadata and metrics: dump-log, fsck,
// metadata-shell, isr-changes and jmx.
//
// To understand a tool, start with the Run function in the file named after it. Goroutines belong
// to a tool or to its admin client, and end with them.
package inspect
