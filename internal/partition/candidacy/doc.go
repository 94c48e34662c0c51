// Package candidacy decides what the controller must hear about a broker's replicas, so that it
// elects only those that may lead.
//
// A broker has one way to tell the controller about a single replica: it reports the replica's
// directory (KIP-858). The reports have these meanings:
//
//	meaning     directory                the controller then
//	stored      the real one             may elect the replica, or adds it in a recovered quorum
//	moving      the move's target        records it, after which the move may end
//	lost        DirLost                  removes the replica from the ISR, and doesn't elect it
//	incomplete  extension.IncompleteDir  prefers other replicas; see wait.go
//	unplaced    DirUnassigned            forgets the old disk, so that the broker creates a log
//
// A Ledger has a record for each replica that lacks records, or whose directory has returned. It
// takes the facts about a replica with an open log, and returns the reports that are due. Package
// replica gathers the facts and sends the reports. It also sends those that need no record.
//
// The package is pure. Start reading at Ledger.Due. controller/incomplete.go has the election.
package candidacy
