// Package api contains black-box tests of a broker. They use real clients, Kafka's own tools,
// and raw requests for every API in every version. The reference is the behaviour of Apache Kafka.
//
// Each test runs against Highwater or, with -broker=kafka, against Kafka itself. A test that Kafka
// doesn't pass is no measure for Highwater. This command records Kafka's responses and output in
// testdata:
//
//	go test -tags integration ./test/compat/api -broker=kafka -record
//
// A run against Highwater therefore needs no Kafka broker, only Kafka's tools and clients.
// deviations_test.go lists the intentional differences, with the reasons.
//
// Start reading at TestMain in compat_test.go. The files driver_*_test.go wrap the clients in a
// common interface. All goroutines belong to the clients. The processes exit at the end of the
// test.
package api
