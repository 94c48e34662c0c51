// Package mirror makes the decisions of MirrorMaker 2, which copies topics, group offsets, topic
// configs and ACLs from a source cluster to a target cluster. Package mirrorloop carries them out.
//
// Load turns an mm2.properties into a Flow for each pair of clusters. A Flow selects topics and
// groups, and its Policy names their copies. A Cursor follows the copy of one partition: it finds
// gaps in the source, and decides when to write an offset sync. Syncs translates offsets in both
// directions, and Checkpoints decides which translations to publish. Route finds the place to which
// a consumer moves.
//
// The keys and values in format.go are those of Kafka's MirrorMaker, so that each can continue the
// other's work. Our additions are in a record header, which Kafka's MirrorMaker ignores.
//
// The package is pure. Start reading at flow.go, then cursor.go and syncs.go.
package mirror
