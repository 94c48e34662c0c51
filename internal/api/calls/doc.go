// Package calls has the table of Highwater's own requests. Highwater has no API of its own, so a
// call is a tagged field in one of Kafka's requests, its carrier. The carrier is otherwise empty,
// and Kafka changes nothing when it gets one.
//
// Callers use Ask, or its halves Request and Answer. Nodes use Serve. For every call:
//
//   - A node checks the permission and the size before it decodes the query.
//   - A refusal is the carrier's error code. A caller sees a denial as ErrDenied.
//   - A node that doesn't know the call gives extension.ErrUnsupported, except for KeptOutcome.
//
// Start reading at table.go. The package has no goroutines.
package calls
