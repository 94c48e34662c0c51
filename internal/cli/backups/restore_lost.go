package backups

import (
	"fmt"
	"slices"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/backup/settings"
	"github.com/highwater/highwater/internal/kafka"
)

const skipLostAdvice = "To restore all records but the lost ones, add --skip-lost."

// findContents fails for a lost object, unless the operator has asked to skip those.
func (r *restoring) findContents(only func(*backup.Log) bool) (c *archive.Contents, err error) {
	if r.skipLost {
		c, err = r.store.Salvage(r.ctx, r.point, only)
	} else {
		c, err = r.store.Contents(r.ctx, r.point, only)
	}
	if err != nil {
		return nil, err
	}
	var flaws []string
	for _, flaw := range c.Flaws {
		flaws = append(flaws, flaw.Error())
	}
	r.section("These indexes are lost. Their packs are used without them, if they are known:", flaws)
	return c, nil
}

// printHoles names every hole, because nothing else will, and says what may follow from them.
func (r *restoring) printHoles(title string, holes []archive.Hole) {
	if holes == nil {
		return
	}
	r.Env.Println(title)
	for _, h := range holes {
		r.Env.Printf("  %v: offsets %d to %d\n", h.Log.Name(), h.From, h.End-1)
	}
	policies := settings.Policies(&r.point.Settings)
	mayCompact := func(h archive.Hole) bool {
		policy, known := policies[h.Log.Topic]
		return !known || policy.Compacts
	}
	warnings := []string{"Markers may be lost there. A transaction that is open before such offsets is aborted in that partition, so it may be torn. " +
		"If read_committed consumers stop there, run highwater transactions find-hanging."}
	if slices.ContainsFunc(holes, mayCompact) {
		warnings = append(warnings, "Tombstones and newer values may be lost there. In a compacted topic, deleted keys and old values may come back.")
	}
	if slices.ContainsFunc(holes, func(h archive.Hole) bool { return kafka.IsInternalTopic(h.Log.Topic) }) {
		warnings = append(warnings, fmt.Sprintf("An internal topic is affected, such as %s. Groups may have older offsets or none, so check them before their applications start.", kafka.ConsumerOffsetsTopic))
	}
	r.section("Warnings:", warnings)
}
