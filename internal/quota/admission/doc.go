// Package admission decides what waits when a node has more work than a resource can take.
//
// Each resource has a Gate, which limits the work that is under way. Other work waits in the gate
// as a parked goroutine, which costs no thread and no place in the queues of Go or of the disk.
// These queues know no priorities, so keeping them short is what lets urgent work through.
//
// The package guarantees:
//
//   - Work of class Control never waits.
//   - The other classes share the turns by weight, so none starves. Within a class, the order is
//     that of arrival.
//   - While nothing waits, a turn takes no lock, reads no clock and allocates nothing.
//
// A stalled directory is the one reason to refuse work. Watch and MemoryShares do that, by the
// rules of package dirhealth.
//
// The package has no goroutines. Start with gate.go. docs/contributors/decisions/0014-admission.md
// has the reasons.
package admission
