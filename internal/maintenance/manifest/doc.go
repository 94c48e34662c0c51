// Package manifest has the decisions of highwater apply and export. It reads and writes Strimzi's
// KafkaTopic and KafkaUser, compares them with a cluster, and orders the steps between the two.
//
// It guarantees:
//
//  1. The export of a cluster has no difference from that cluster.
//  2. A plan depends only on the files and the cluster. So a run that has ended after any part of
//     its steps is finished by the next one.
//  3. At any time, a user's rights are all among its old ones, or all among its new ones. See
//     acl.go for the one exception.
//  4. No step takes a credential or a right from the login of the run, or from a node.
//
// The package is pure, and never sees a password. Start reading at NewPlan in plan.go.
package manifest
