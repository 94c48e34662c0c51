package controller

// This file has what the controller decides about tiered topics.

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/schema"
)

// checkDefaultPolicy refuses a default of brokers that would make a tiered topic compacted. That
// topic's own cleanup.policy couldn't get such a value either.
func (c *Controller) checkDefaultPolicy(ch configChange, before string) error {
	if ch.name != "log.cleanup.policy" || ch.value == nil || *ch.value == before {
		return nil
	}
	if !slices.ContainsFunc(strings.Split(*ch.value, ","), func(p string) bool { return strings.TrimSpace(p) == "compact" }) {
		return nil
	}
	img := c.Image()
	for t := range img.Topics() {
		_, hasOwn := img.ConfigValue(metadata.Resource{Type: metadata.ResourceTopic, Name: t.Name}, "cleanup.policy")
		if !hasOwn && safeguard.IsTiered(img, t.Name) {
			return kerr.InvalidConfig.With("The tiered topic '%s' would inherit this log.cleanup.policy, but can't be compacted. First set cleanup.policy=delete on each tiered topic.", t.Name)
		}
	}
	return nil
}

// NoteAcceptedLosses puts a safeguard.AcceptedLossNote before each unclean election in a tiered
// topic that an operator or the config has asked for. It then also removes the outdated notes.
func (c *Controller) NoteAcceptedLosses(res Result) Result {
	img := c.Image()
	var notes []Record
	for _, record := range res.Records {
		r, ok := record.Message.(*schema.PartitionChangeRecord)
		if !ok || r.Leader < 0 || r.ISR == nil || len(notes) == maxUncleanNotes {
			continue
		}
		t := img.TopicByID(r.TopicID)
		if t == nil || !safeguard.IsTiered(img, t.Name) || !res.Commanded && !c.uncleanElection(t.Name) {
			continue
		}
		p, _ := t.Partition(r.PartitionID)
		if after, err := p.Changed(r); err == nil && after.CleanSince > p.LeaderEpoch {
			notes = append(notes, note(safeguard.NoteKey(safeguard.AcceptedLossNote, t.ID, r.PartitionID), fmt.Sprint(after.LeaderEpoch)))
		}
	}
	if notes != nil {
		res.Records = slices.Concat(outdatedLossNotes(img), notes, res.Records)
		res.Atomic = res.Atomic && len(res.Records) <= MaxRecords
	}
	return res
}

// outdatedLossNotes returns the records that remove the notes whose leader epoch is over.
func outdatedLossNotes(img *metadata.Image) (records []Record) {
	for _, key := range safeguard.NoteKeys(img, safeguard.AcceptedLossNote) {
		topic, index, _ := strings.Cut(strings.TrimPrefix(key, safeguard.AcceptedLossNote), "/")
		id, _ := kafka.ParseUUID(topic) // an invalid key names no partition
		n, _ := strconv.Atoi(index)
		if t := img.TopicByID(id); t != nil {
			if p, ok := t.Partition(int32(n)); ok && safeguard.AcceptsLoss(img, id, int32(n), p.LeaderEpoch) {
				continue
			}
		}
		records = append(records, configRecord(safeguard.Notes, key, nil))
	}
	return records
}
