package maintain

import (
	"errors"
	"fmt"
	"slices"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/tiered"
)

// takeOverCommand lets a copy of a cluster delete in its bucket; see tiered/owner.go.
func (t *tieredTool) takeOverCommand() error {
	if err := t.parse(); err != nil {
		return err
	}
	if slices.ContainsFunc([]*tool.Option{t.topicOption, t.partitionOption, t.leaveOutOption, t.ownPrefixOption}, t.Has) {
		return errors.New("take-over is for the whole bucket; leave out --topic, --partition, --leave-out and --own-prefix")
	}
	t.readOnly = true // it doesn't matter here whose segments the bucket has
	return t.afterSurvey(t.takeOver)
}

func (t *tieredTool) takeOver() error {
	now := t.Catalog.Ownership()
	if !now.Copy {
		t.Env.Println("No broker has found another history of this cluster in the bucket so far. Nothing was changed.")
		t.Env.Println("The brokers look after their start, once they reach the store. If highwater doctor reports another history later, run this command again.")
		return nil
	}
	t.Env.Println("This cluster is a copy, has a copy, or has gone back in time. It deletes nothing in its bucket.")
	if n := t.WithoutEntry(); n > 0 {
		t.Env.Printf("The bucket has %s that this cluster doesn't list. They stay, and highwater tiered diverged saves their records.\n", tool.Many(n, "segment"))
	}
	t.Env.Println("Plan: take the bucket over. The brokers then delete the objects of expired records and deleted topics, even if another cluster needs them.")
	if err := t.confirm(); err != nil {
		return err
	}
	record := tiered.OwnerRecord(now.TakenOver())
	err := t.writeCatalog([]*tiered.Segment{&record}, func(s *tiered.Segment) ([][]byte, error) {
		value, err := tiered.Encode(s)
		return [][]byte{value}, err
	})
	if err != nil {
		return fmt.Errorf("write to %s: %w", kafka.RemoteLogMetadata, err)
	}
	t.Env.Println("This cluster now owns its bucket.")
	return nil
}
