// Package replace plans the moves that rebuild a lost broker's replicas on the others.
//
// It is pure. The controller decides when a broker is lost, runs a Survey of the others' disks, and
// starts the moves of its Plan. Start reading at Survey.Plan.
package replace
