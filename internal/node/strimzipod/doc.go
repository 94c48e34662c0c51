// Package strimzipod does what Strimzi's operator expects of the image in its Kafka pods, apart
// from running the node: it prepares the volumes (volumes.go), reads the operator's files (pod.go),
// and answers the operator and the readiness probe (agent.go).
//
// The node's properties stay exactly as the operator wrote them. It compares them with those that
// the node describes, and would restart the pod for ever because of a difference.
//
// Only an Agent has goroutines, and Close ends them. The entry point is in cli/serve.
package strimzipod
