// Package mirroring has the tools that copy between clusters: connect-mirror-maker, and highwater
// mirror with its commands status and switch. Package mirrorloop does their work.
//
// Start reading at maker.go.
package mirroring
