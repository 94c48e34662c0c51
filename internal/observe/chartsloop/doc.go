// Package chartsloop feeds a broker's history from its counters, and from the judge of lag.
//
// Start begins two goroutines, and Stop waits for them. The lag has its own, because it may wait
// for other brokers. Start reading at Loop.
package chartsloop
