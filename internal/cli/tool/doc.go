// Package tool contains what the command-line tools share: their environment, the option parsers,
// and ways to read values and to print.
//
// A tool is a function that takes an Env and returns an exit status. Under Kafka's name it prints
// what Kafka's tool prints, on the same stream, and exits with the same status; outcome.go has the
// difference under the name highwater. It never prints a Java stack trace, only the trace's first
// line: scripts look for text like "java.util.concurrent.ExecutionException: org.apache.kafka…:
// text". A tool's context ends on SIGINT and SIGTERM.
//
// There are two option parsers, because Kafka uses two: Options behaves like joptsimple, and
// ArgParser like argparse4j. CommandLine adds the usual checks to Options. A tool declares its
// options once, with the marks in line.go. Help, defaults, completion and the run all use that
// declaration and that parser.
//
// The package has no goroutines. Start reading at env.go, then line.go and outcome.go.
package tool
