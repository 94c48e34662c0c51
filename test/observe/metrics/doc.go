// Package metrics tests deploy/grafana and deploy/prometheus with a real Prometheus.
// The cluster's disk is a small tmpfs in a mount namespace, so the test needs root or the right to
// create user namespaces. TestAlertCases runs promtool with the invented series in testdata.
//
// The campaigns need a flag. With -kafka, TestCounters gives the same load to Kafka and Highwater,
// and compares their MBeans. With -partitions=N, TestScrapeTime reports the time for a scrape.
// With -rules=DIR, TestRuleFiles compares the series for each file with those of jmx_exporter in
// Kafka, and TestRuleFileTime, with -partitions too, compares the times.
package metrics
