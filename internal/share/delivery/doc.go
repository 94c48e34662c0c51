// Package delivery decides which member of a share group gets which records of one partition
// (KIP-932). It runs on the partition's leader.
//
// A member acquires records, which locks them, and then accepts, releases or rejects each one. An
// expired lock releases its records. Locks exist only in memory. Every other change is written to
// the share coordinator, and an acknowledgement only succeeds once it has been written.
//
// These rules hold across crashes and failed writes. model_test.go checks them.
//
//	Q1  A record is delivered until it is accepted, rejected, deleted or at the delivery limit.
//	Q2  Only one member at a time holds a record.
//	Q3  A record is not delivered again after it was successfully accepted or rejected.
//	Q4  A record that is dropped at the delivery limit is reported.
//
// The package is pure, and package sharing runs it. Start with partition.go.
package delivery
