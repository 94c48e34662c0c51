// Package meter counts requests, their errors and their times. Package server and the handlers
// update the counters, and package node reads them for a scrape.
//
// A request costs a few atomic additions. Only the first request of an API allocates. Nothing
// runs in the background: the reader computes the quantiles. Window is for rarer events, such as
// commits of metadata. Clients has the locks for package activity. Start reading at Requests.
package meter
