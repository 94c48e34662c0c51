// Package zkbroker keeps brokers in ZooKeeper mode up to date. They don't apply the metadata log,
// and expect their controller's requests instead: LeaderAndIsr, UpdateMetadata and StopReplica.
//
// A Sender has no queue of changes. It remembers the image that each broker has received. When a
// broker has answered all its requests, it gets the difference from the newest image. So a slow
// broker costs no memory, and delays no other.
//
// The package is pure. Start reading at sender.go.
package zkbroker
