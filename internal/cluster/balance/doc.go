// Package balance plans where replicas go: away from some brokers (Drain), or evenly over all of
// them (Even).
//
// A plan keeps every replication factor and puts new replicas only on open brokers. The same input
// gives the same plan, and a cluster that has carried out a plan needs no second one. Package
// safety decides whether a plan may be carried out now.
//
// The package is pure. Start reading at Drain in balance.go, then at Even in even.go.
package balance
