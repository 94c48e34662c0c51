package storage

import (
	"testing"

	"github.com/highwater/highwater/internal/testkit/mutant"
)

// TestCompactionMutant verifies that the model detects a bug in the cleaner.
func TestCompactionMutant(t *testing.T) {
	mutant.Test(t, []mutant.Mutant{{
		Name:  "CleanAborted",
		Rule:  "the cleaner knows which transactions were aborted",
		Edits: []mutant.Edit{{"log/producer/outcomes.go", `return &Outcomes{aborted: aborted,`, `return &Outcomes{aborted: nil,`}},
	}}, func(_ string, seed uint64) error {
		w := newCleanWorld(t, seed)
		err := w.open()
		for i := 0; err == nil && i < 300; i++ {
			err = w.step()
		}
		return err
	})
}
