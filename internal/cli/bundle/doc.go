// Package bundle implements highwater bundle: one archive about a node for a bug report.
//
// It reads no records, and none of the files that hold secrets go into the archive. All text also
// passes through a scrubber. Each part is collected by a goroutine of its own, so a dead disk or a
// silent cluster only costs that part. A goroutine that hangs ends with the process.
//
// Start reading at Tool.Run, then parts and scrubber.
package bundle
