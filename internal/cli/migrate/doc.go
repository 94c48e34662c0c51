// Package migrate implements highwater migrate, which leads an operator from ZooKeeper to KRaft and
// back. The controllers migrate by themselves. The tool asks them, ZooKeeper and the brokers, and
// only its command rollback changes anything.
//
// Packages migration and zktree know the steps and the znodes. This package knows what to ask and
// what to print. Its goroutines end with the round of questions that starts them.
//
// Start reading at Run in migrate.go. Each command is in the file with its name.
package migrate
