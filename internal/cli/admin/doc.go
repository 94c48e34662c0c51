// Package admin implements the tools that describe and change a cluster through the admin client:
// topics, configs, acls, reassign-partitions and others.
//
// To understand a tool, start with the Run function in the file named after it. The steps of a
// reassignment are exported for package maintain. A tool waits for the goroutines that it starts.
package admin
