// Package standby decides the changes of a primary and its standby. It is pure.
//
// Neither cluster writes the other's state. Each reads its peer's, and changes its own with a
// Command, which the controller refuses unless the state is still the one that it was decided on.
// So any step may be repeated, delayed, or tried by two brokers.
//
// next.go has the steps that follow by themselves, orders.go those that a person asks for, and
// diff.go the copy of the metadata. incomplete.go, deletions.go and kept.go have what a promotion
// must know about copies that begin again, deleted records and deleted topics.
// docs/contributors/decisions has the reasons, and package pair explains the terms.
//
// A cluster that is restored from a backup is like a standby without a peer; see restore.go.
package standby
