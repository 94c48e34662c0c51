// Package dashboards tests deploy/grafana and deploy/prometheus with a real Prometheus.
// The cluster's disk is a small tmpfs in a mount namespace, so the test needs root or the right to
// create user namespaces.
//
// Two campaigns need a flag. With -kafka, TestCounters gives the same load to Kafka and Highwater,
// and compares their MBeans. With -partitions=N, TestScrapeTime reports the time for a scrape.
package dashboards
