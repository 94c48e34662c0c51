// Package uplink sends this broker's requests to the active controller. It registers the broker and
// sends heartbeats, as decided by package lifecycle. Uplink.Ask sends all other requests to the
// current controller: forwarded client requests, ISR changes, and requests for producer IDs.
//
// Uplink owns one goroutine, from Start to Close. Ask doesn't need one: it passes a request to
// package peer and uses a timer to retry if the controller has moved. Start reading at Uplink.run
// and Uplink.Ask.
package uplink
