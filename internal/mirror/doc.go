// Package mirror makes the decisions of MirrorMaker 2, which copies topics, group offsets, topic
// configs and ACLs from a source cluster to a target cluster. Package mirrorloop carries them out.
//
// Load turns an mm2.properties into a Flow for each pair of clusters. A Flow selects topics and
// groups, and its Policy names their copies. A Cursor follows the copy of one partition: it finds
// gaps, decides when to write an offset sync, and keeps a Ledger of what else is in the copy.
// Writes decides what follows a failed write. A Link translates offsets for checkpoints and for a
// switch. Route finds the topic to which a consumer moves.
//
// A session is the life of one consumer and one producer. An audit reads the parts of a copy that
// the Ledger can't account for, and compares them with the source. A sync is an offset sync.
//
// The keys and values in format.go are those of Kafka's MirrorMaker, so that each can continue the
// other's work. Our additions are in a record header, which Kafka's MirrorMaker ignores.
//
// The package is pure: it sees a cluster only through the Reader that its caller passes in. The
// model in model_test.go runs it between simulated clusters. Start reading at flow.go, then
// ledger.go, resume.go and link.go.
package mirror
