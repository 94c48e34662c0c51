// Package takeover contains black-box tests of a data directory that Kafka and Highwater use in
// turn. Highwater starts on a directory written by the current or an older release of Apache Kafka.
// It must find everything, then writes more, and is stopped or killed. Kafka then starts on the
// same directory and must find everything without complaints. After that, it is Highwater's turn
// again.
//
// Some directories come from testdata/data, together with Kafka's own answers. Others are written
// by Kafka during the test, under a random load. A failure prints the seed, which -seed repeats.
// The Java program Answers sends the same queries to either broker, using Kafka's own client.
//
//	go test -tags integration ./test/compat/takeover -run TestTakeOver/single-4.4
//	go test -tags integration ./test/compat/takeover -run TestRandom -seed=7 -rounds=20
//
// Start reading at TestTakeOver. Goroutines end with the test that starts them.
package takeover
