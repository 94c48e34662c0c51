// Package overload runs real nodes on the modelled hardware of package rig: with too little CPU, on
// slow or frozen volumes, and across long links. It needs root.
//
// A scenario is a function that takes a Bed, and returns what it has measured. test/perf prints
// that for Highwater, an older release and Kafka. The tests here assert it for Highwater:
//
//	make overload                    all tests
//	make overload ARGS='-load 1m'    with a shorter overload
//
// With -short, only the tests that count run, and none that depends on a time. HIGHWATER_BINARY
// selects another build. Start reading at bed.go. Every goroutine ends with its Bed.
package overload
