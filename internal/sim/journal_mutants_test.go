package sim

import "github.com/highwater/highwater/internal/testkit/mutant"

// journalMutants break the rules of durable topics. Package storage has more of them.
var journalMutants = []smallMutant{
	{"NoReplay", "a start takes the records that only the journal has",
		mutant.Edit{"log/storage/journal_replay.go", `for i, b := range r.missing {`, `for i, b := range r.missing[:0] {`}, withDurableSeed(operated(churning))},
	{"FollowerSkipsJournal", "a follower makes records durable before it confirms them",
		mutant.Edit{"partition/replica/durable.go", `(log.MustSync() &&`, `(false &&`}, withDurableSeed(operated(churning))},
}

// withDurableSeed turns the low seeds of the search for a mutant into durable ones.
func withDurableSeed(run simulation) simulation {
	return func(w *World) (*RaftCluster, error) { return run(NewWorld(durableSeeds + w.Seed)) }
}
