// Package otlp sends the metrics of clients to an endpoint of OpenTelemetry's protocol over HTTP.
//
// An Exporter has a bounded queue and one goroutine, which Stop ends. A slow or dead endpoint only
// loses metrics: it never delays the caller. Start reading at Exporter.Export.
//
// A request gets 10 s. It is repeated after 1, 2 and 4 s if it times out, or gets the status 429,
// 502, 503 or 504. A longer Retry-After is obeyed, up to five minutes. A batch that gets 400 or 413
// is split, so that only the bad pushes are lost. A stopping broker sends its queue for at most 2
// s.
package otlp
