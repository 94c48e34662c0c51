// Package otlp sends the metrics of clients to an endpoint of OpenTelemetry's protocol over HTTP.
//
// An Exporter has a bounded queue and one goroutine, which Stop ends. A slow or dead endpoint only
// loses metrics: it never delays the caller. Start reading at Exporter.Export.
package otlp
