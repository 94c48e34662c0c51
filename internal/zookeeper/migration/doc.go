// Package migration moves a running Kafka 3 cluster from ZooKeeper into the metadata log, and keeps
// the way back open until the last step (KIP-866).
//
// A Driver exists for one epoch of the active controller. It waits until every broker has
// registered, claims the cluster in ZooKeeper, and copies the tree in one metadata transaction.
// From then on it writes each committed image to ZooKeeper, and then sends it to the brokers that
// still run in ZooKeeper mode. After any surprise it starts again by reading ZooKeeper, so there is
// no state to recover. Package zktree has the znodes, and package zkbroker the brokers' requests.
//
// Three rules keep the two sides from ruling at once:
//   - The Driver reads and judges the tree before it claims it. If it can't go on, ZooKeeper's
//     controller stays in charge, or gets the cluster back.
//   - Each write depends on the versions of /controller_epoch and /migration.
//   - If ZooKeeper has changes that the log lacks, the Driver halts the controller for good.
//
// A tool gets a controller's Status with AskStatus and StatusOf. It asks for the way back with
// zktree.Control.RequestRollback, and compares both sides with zktree.Mirror.
//
// The package is pure. Package migrationloop runs the Driver's jobs. Start reading at driver.go.
package migration
