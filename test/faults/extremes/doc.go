// Package extremes sends a real node well-formed requests with extreme values: negative, zero,
// huge, duplicate and overlapping ones. They go to every coordinator and to the controller. No
// request may crash or hang the node. Afterwards, both Highwater and Apache Kafka must load what
// the node has written.
//
// Each client first behaves well enough to become a member of a group, or to open a transaction.
// Then some fields of its requests get extreme values. A seed determines the choices of each
// client, but not how the clients interleave.
//
//	go test -tags integration ./test/faults/extremes -requests=1000000 -seed=7 -timeout=1h
//
// TestLargestBrokerValues and TestLargestResourceValues give extreme values to the config keys
// instead. They take the keys from the tables of package config, so a new key needs no new test.
//
// Start reading at TestExtremeRequests. Goroutines end with the test.
package extremes
