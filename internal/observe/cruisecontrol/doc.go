// Package cruisecontrol writes a broker's load to a topic, in the place of Cruise Control's metrics
// reporter. Like that reporter, it is an ordinary client with its own address and login.
//
// A report that can't be written is dropped, because the next one replaces it. The Reporter has one
// goroutine, from Start until Stop.
//
// Start reading at Reporter.run in reporter.go. report.go has the numbers and their format.
package cruisecontrol
