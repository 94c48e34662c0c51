// Package rulefile turns MBeans into Prometheus' series by the rules in a file of jmx_exporter.
//
// The first rule whose pattern matches "domain<key=value, …><>attribute: value" names the series.
// Matching every attribute in every scrape would take seconds on a large broker. So a Mapper
// remembers each result, and matches again only if the value has changed and a rule could see it.
//
// The package does no I/O of its own. Start reading at Parse, then Mapper.
package rulefile
