// Package tools replays the cases in testdata/golden/tools against an implementation of Kafka's
// tools. It reports the differences from the results of Apache Kafka 4.4: exit status, standard
// output and standard error.
//
// A Runner contains the commands for the tools and the addresses of the cluster. Replay runs one
// case and returns the differences. Before the comparison, it removes everything that two
// implementations can't have in common from both sides: log lines, Java stack traces, usage texts
// and addresses. The rules of a case also remove IDs, times and similar values. Cluster starts the
// cluster that the cases were recorded on: three combined Kafka nodes, formatted from
// testdata/golden/cluster.
//
// The test in this package replays the cases of all tools that are clients against that cluster.
// -bootstrap selects another cluster, and -prefix selects other tools:
//
//	go test -tags integration ./test/compat/tools -args -bootstrap 127.0.0.1:9092 -only topics/create
//
// Tools that only access their own disk need no cluster: storage, dump-log and server-start. Unit
// tests in internal/cli replay their cases within the process. For a tool that doesn't exist yet,
// only TestCases reads the cases.
//
// Start reading at Runner in runner.go. The package's goroutines belong to the processes it starts,
// and end with them.
package tools
