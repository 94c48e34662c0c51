// Package lesson runs the commands of docs/replication.md on a real cluster, and compares their
// output with the page.
package lesson
