package admission

// Class is the urgency of a piece of work.
type Class int

// The classes, most urgent first.
const (
	// Control is Raft, heartbeats and the detection of failures.
	Control Class = iota
	// Replication is the copying for the ISR, and the work of the coordinators.
	Replication
	// Client is the writes of clients, and their reads from the page cache.
	Client
	// Background is reads from the disk, replicas that catch up, the cleaner, the scrub and
	// uploads.
	Background

	// Classes is the number of classes.
	Classes
)

func (c Class) String() string {
	return [Classes]string{"control", "replication", "client", "background"}[c]
}

// weights has each class's turns in a round in which all classes wait. The values are guesses.
var weights = [Classes]int{Replication: 16, Client: 4, Background: 1}

// round counts the turns that each class has had in the current round.
type round [Classes]int

// next returns the most urgent class that waits and has turns left. If there is none, it begins a
// new round. At least one class must be waiting.
func (r *round) next(waiting *[Classes]int) Class {
	for {
		for c := range Classes {
			if waiting[c] > 0 && r[c] < weights[c] {
				r[c]++
				return c
			}
		}
		*r = round{}
	}
}
