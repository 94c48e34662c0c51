// Package zktree knows how Kafka 3 keeps a cluster in ZooKeeper. It turns znodes into metadata
// records, and changes of the metadata into writes to znodes.
//
// ParseControl decodes a read of ControlPatterns: who is the controller, and which brokers run.
// Parse decodes a read of Patterns into Contents. A Mirror starts from Contents. It lists the
// differences from an image, or returns the writes that remove them.
//
// There is one translation in each direction. Parse makes records and an image from znodes, and
// view makes documents from an image. Two sides are equal if their views are, so the order of JSON
// keys, the ids of ACLs and the salts of passwords don't matter.
//
// The package is pure. Start reading at contents.go, then mirror.go.
package zktree
