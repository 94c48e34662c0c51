package dirhealth

import "time"

// This table has the time after which each reaction to a directory begins. The values are guesses,
// unless they name a source. A test compares them with README.md.
const (
	// PostponeWorkAfter is how long metadata, ticks and followers' fetches wait for a replica's
	// lock, which an append holds for as long as the disk takes.
	PostponeWorkAfter = 100 * time.Millisecond

	// RefuseLargeWritesAfter is how long a large write waits for the directory's share of memory
	// while no other one ends.
	RefuseLargeWritesAfter = 500 * time.Millisecond

	// PostponeChangesAfter is how long a small trial change may take. Otherwise new replicas go to
	// another directory, and the removal of logs is put off.
	PostponeChangesAfter = time.Second

	// slowWritesAfter is how long writes must stall until leaders may move.
	slowWritesAfter = time.Second

	// hangsAfter is how long no call must end until the directory's load no longer excuses it, and
	// until it is taken for the reason why clients wait.
	hangsAfter = time.Second

	// holdsUpMetadataAfter is how long writes must hang beside the metadata log until the leaders
	// of the other directories may move too. It spares them in a short freeze.
	holdsUpMetadataAfter = 5 * time.Second

	// hangsUnderLoadAfter replaces hangsAfter as the end of the excuse, while a loaded device still
	// writes something.
	hangsUnderLoadAfter = 10 * time.Second

	// refuseClientsAfter is how long no call must end until new ones are refused. It is well below
	// the clients' default timeout of 30 s.
	refuseClientsAfter = 10 * time.Second

	// refuseAgainAfter replaces refuseClientsAfter for as long as that, after a refusal. A disk
	// that ends a call now and then would otherwise collect clients after each.
	refuseAgainAfter = time.Second

	// TellDoctorAfter is how long one call must last until doctor names it, even if others end.
	TellDoctorAfter = 10 * time.Second

	// StuckAfter is how long no read must end until leaders may move. It is the default of
	// request.timeout.ms, so clients have given up by then. It also applies to a broker's handlers.
	StuckAfter = 30 * time.Second
)
