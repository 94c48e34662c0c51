package sim

import (
	"time"

	"github.com/highwater/highwater/internal/testkit/mutant"
)

// upkeepMutants break rules of the moves between directories, and of a start after a failed sync.
func upkeepMutants() []smallMutant {
	const dir, recovery = "log/storage/dir.go", "log/storage/recover.go"
	moving := func(kinds string) simulation {
		return losing(kinds, func(_ *RaftConfig, d *DataConfig) {
			d.Operations.MoveDirEvery, d.Files.SlowCleans = 500*time.Millisecond, true
		})
	}
	trustCache := mutant.Edit{recovery, `l.inheritTail(s, p.syncedTo)`, `l.inheritTail(s, p.pos)`}
	return []smallMutant{
		{"CleanFutureLogs", "the cleaner leaves the copy of a move alone", mutant.Edit{dir, `range d.Logs() {
		if l.config.Load().Compact {`, `range d.LogsAndFutures() {
		if l.config.Load().Compact {`}, moving("compacted/none")},
		{"DamagedMoveStays", "a move that meets damage gives way to the repair", mutant.Edit{"partition/replica/move.go", `r.mu.Unlock()
		s.cancelMove(r)`, `r.mu.Unlock()`}, moving("compacted/running/middle/cut-inside")},
		{"TrustCachedRecords", "records whose sync may have failed are written again", trustCache, operated(failingSyncs)},
		{"TrustCachedMetadata", "that also holds for the metadata log", trustCache, quorum(failingMetadataSyncs)},
	}
}
