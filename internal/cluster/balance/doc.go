// Package balance plans where replicas go: away from some brokers (Drain), to another replication
// factor (Resize), evenly over all brokers (Even), or over one broker's disks (EvenDirs).
//
// All plans have the same goals. An earlier one wins over a later one:
//
//  1. The replicas of each partition are spread over the racks as evenly as possible.
//  2. No disk is above 80 %.
//  3. Each broker stores a share of the bytes that suits the size of its disks.
//  4. The brokers have the same traffic.
//  5. They have the same number of replicas, and of preferred leaders.
//
// The same input gives the same plan, and a cluster that has carried out a plan needs no second
// one. Package safety decides whether a plan may be carried out now.
//
// The package is pure. Start reading at Cluster in balance.go, then at Even in even.go.
package balance
