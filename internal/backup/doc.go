// Package backup has what the parts of highwater backup share: the point, and the interfaces to
// the world. It is pure.
//
// Package capture copies a cluster, and completes points. Package archive stores, reads and expires
// them. Start with point.go. internal/backup/capture/README.md has the reasons.
package backup
