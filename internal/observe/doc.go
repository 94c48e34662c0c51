// Package observe is a node's HTTP listener for health checks and Prometheus metrics. It knows HTTP
// and the names and format of metrics. Package monitor supplies the answers and the values.
//
// Only the console, a Site, can change anything. The number of connections, the number of expensive
// requests and the time for each are limited. There is no registry of metrics: each scrape reads
// the node's current state and streams it through a Writer, so a series ends with the thing that it
// describes.
//
// A Server has one goroutine that accepts connections and one for each connection. Close waits for
// them. Start reading at Listen, then Writer.
package observe
