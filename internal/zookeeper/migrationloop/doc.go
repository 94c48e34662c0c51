// Package migrationloop drives package migration on a controller with
// zookeeper.metadata.migration.enable=true. Other nodes have no Loop.
//
// One goroutine owns the Driver of the current epoch. A job in ZooKeeper runs on a second one, so
// that a frozen ZooKeeper delays neither the brokers' requests nor the Status. A standby never
// connects to ZooKeeper. No method blocks, except Close, which stops both goroutines.
package migrationloop
