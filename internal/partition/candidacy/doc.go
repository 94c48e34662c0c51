// Package candidacy decides when a replica that lacks records may lead again.
//
// Kafka doesn't know that a log has lost records. It elects the replica, and the others drop those
// records too. So a Highwater broker reports such a replica, and the partition waits for a better
// copy. But a power failure shortens nearly every busy log, and the better copy may never come. How
// long the partition waits therefore depends on what the log has lost:
//
//	loss                                       the wait ends
//	only an unsynced tail, or a torn sector    after highwater.election.wait.ms
//	segments that the partition has waived     at once
//	other segments                             when all replicas run, and each lacks records
//	synced records at its end                  never
//
// The controller ends any wait earlier if it finds a whole copy, or has compared all of them. So
// does an unclean election. Kafka's controllers never look for a better copy, so under them a lost
// tail doesn't wait at all.
//
// The broker keeps the time, because that works under every controller. The package is pure. Start
// reading at wait.go. controller/incomplete.go has the election.
package candidacy
