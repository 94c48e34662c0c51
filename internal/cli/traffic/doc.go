// Package traffic implements the tools that produce and consume: the console tools, the performance
// tests, the verifiable clients, the transactional copier and e2e-latency.
//
// To understand a tool, start with the Run function in the file named after it. (The producer
// performance test is in perf_producer.go, because Go treats names that end in _test.go specially.)
// Goroutines belong to a tool or to its clients, and end with them.
package traffic
