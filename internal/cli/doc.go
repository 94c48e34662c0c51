// Package cli selects and runs the command-line tools: Kafka's tools, under Kafka's names and with
// Kafka's options, and a few of our own.
//
// One binary contains all of them. Main selects the tool by the name under which the binary was
// called (kafka-topics.sh, kafka-topics) or by the first argument (highwater topics …). Start
// reading at tools.go, which lists all tools. They live in the packages below this one:
//
//	admin     topics, configs, ACLs, reassignments and other calls of the admin client
//	apply     apply and export
//	groups    consumer, share and streams groups
//	traffic   tools that produce and consume
//	inspect   tools that read logs and metadata
//	maintain  safe, drain, balance, roll, doctor, undelete, standby, and tools that recover
//	serve     tools that prepare, run and stop nodes
//	dev       dev and lab: a cluster on this machine
//
// These packages don't import each other, except that maintain uses admin, and dev uses serve. They
// share package tool, which says what a tool is, and package client. To add a tool, write one file
// named after it in the package that fits, and add one line to tools.go. If it connects to a
// cluster, give its options the marks of tool/line.go. README.md lists what the tools refuse.
//
// Main's only goroutine waits for a signal. Package-level variables must be cheap to initialize, in
// all these packages, because each tool should start in a few milliseconds.
package cli

//go:generate go run ./gentables
