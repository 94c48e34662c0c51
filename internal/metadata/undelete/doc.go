// Package undelete describes deleted topics whose logs are kept, and decides how one is restored.
//
// The batch that deletes a topic also writes an entry for it. As long as the entry exists, brokers
// keep the topic's logs, and coordinators its offsets. A restored topic has its old ID, and its
// epochs go on. So to every replica, the restoration is an election with one member in the ISR.
//
// The package is pure. Start reading at topic.go, then plan.go and transactions.go. protect.go has
// the topics that must not be deleted at all.
package undelete
