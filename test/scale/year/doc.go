// Package year lets a cluster grow old, and then compares it with a new one.
//
// Real nodes, clients, sockets and files run in one process, which is built with Go's tag faketime.
// Its clock stands still while any goroutine runs, and otherwise moves to the next timer. So a busy
// machine makes a run slower, but causes no timeout. At night, the test also moves the clock by
// minutes at a time. The timeouts between nodes are longer than these jumps. Retention and expiry
// have their defaults.
//
// A busy loop stops such a clock for ever. TestMain therefore runs in real time. It builds and
// starts the process, and has it print its goroutines if its clock stops.
//
//	go test -tags integration ./test/scale/year -v                   # five weeks, only counts
//	go test -tags integration ./test/scale/year -v -days 365 -timed  # also CPU times and the heap
//
// The flags are in main_test.go. Start reading at TestYear.
package year
