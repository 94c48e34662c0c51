package controller

// This file has what the controller decides about tiered topics.

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/metadata/topicrules"
	"github.com/highwater/highwater/internal/metadata/undelete"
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

// checkEndOfTiering refuses to switch a topic's tiering off while a broker would lose records then.
// It needs no replica for that, because the catalogue's leader deletes the objects. A fenced broker
// counts too, because it may return.
func (c *Controller) checkEndOfTiering(res metadata.Resource, after map[string]string) error {
	staysOn := strings.EqualFold(strings.TrimSpace(after["remote.storage.enable"]), "true")
	if res.Type != metadata.ResourceTopic || staysOn || !safeguard.IsTiered(c.Image(), res.Name) {
		return nil
	}
	var hasty []kafka.BrokerID
	for b := range c.Image().Brokers() {
		if safeguard.EndingLevelOf(b) == safeguard.EndsAtOnce {
			hasty = append(hasty, b.ID)
		}
	}
	if hasty == nil {
		return nil
	}
	slices.Sort(hasty)
	return kerr.InvalidConfig.With("Tiering of topic '%s' can't be switched off yet. The brokers %v run Kafka or an older Highwater, and could then delete records that replicas still need. "+
		"Finish the upgrade or the takeover, or unregister them with kafka-cluster.sh if they are gone. Until then, remote.log.copy.disable=true stops the uploads.", res.Name, hasty)
}

// NoteAcceptedLosses puts a safeguard.AcceptedLossNote before each unclean election in a tiered
// topic that an operator or the config has asked for. It then also removes the outdated notes.
// The config doesn't count when the last leader returns, or its crash would end its own hold.
func (c *Controller) NoteAcceptedLosses(res Result) Result {
	img := c.Image()
	var notes []Record
	for _, record := range res.Records {
		r, ok := record.Message.(*schema.PartitionChangeRecord)
		if !ok || r.Leader < 0 || r.ISR == nil || len(notes) == maxUncleanNotes {
			continue
		}
		t := img.TopicByID(r.TopicID)
		if t == nil || !safeguard.IsTiered(img, t.Name) || (!res.Commanded && !c.uncleanElection(t.Name)) {
			continue
		}
		p, _ := t.Partition(r.PartitionID)
		leader := kafka.BrokerID(r.Leader)
		returns := p.Leader == leader || slices.Contains(p.LastKnownELR, leader) || len(p.Replicas) == 1
		if returns && !res.Commanded {
			continue
		}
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

// handleAdoption handles the request of highwater tiered adopt.
func (c *Controller) handleAdoption(x *Context, req kmsg.Request) (Result, bool) {
	var records []Record
	var validateOnly bool
	resp, ok := calls.AdoptTiered.Serve(req, calls.Listener{}, func(a safeguard.Adoption, reply calls.Reply[calls.Done]) kmsg.Response {
		var err error
		records, err = c.adopt(x, a)
		validateOnly = a.ValidateOnly
		return reply(calls.Done{}, err)
	})
	if !ok {
		return Result{}, false
	}
	return together(req, records, resp, validateOnly), true
}

// adopt sets the retention, because the cluster's default might delete the uploads at once. Like
// any restore, it is exempt from the rules for topics.
func (c *Controller) adopt(x *Context, a safeguard.Adoption) ([]Record, error) {
	switch live := c.Image().TopicByID(a.ID); {
	case live != nil && live.Name == a.Name:
		return nil, nil // a repetition
	case live != nil || undelete.Has(c.Image(), a.ID):
		return nil, kerr.TopicAlreadyExists.With("A topic with this id exists, or is kept for highwater undelete.")
	case a.ID.IsReserved() || kafka.IsInternalTopic(a.Name) || a.Name == kafka.ClusterMetadataTopic || a.Name == kafka.RemoteLogMetadata:
		return nil, kerr.InvalidRequest.With("The name or the id of the topic is reserved.")
	case a.LeaderEpoch < 1 || a.LeaderEpoch > maxAdoptedEpoch || a.Partitions > maxPartitionsPerRequest:
		return nil, kerr.InvalidRequest.With("The leader epoch or the number of partitions is out of range.")
	}
	t := &kmsg.CreateTopicsRequestTopic{Topic: a.Name, NumPartitions: a.Partitions, ReplicationFactor: a.ReplicationFactor, Configs: []kmsg.CreateTopicsRequestTopicConfig{
		{Name: "remote.storage.enable", Value: new("true")}, {Name: "cleanup.policy", Value: new("delete")},
		{Name: "retention.ms", Value: new("-1")}, {Name: "retention.bytes", Value: new("-1")},
	}}
	records, err := c.createTopic(x, topicrules.Rules{}, t, new(kmsg.CreateTopicsResponseTopic), newPlacer(c.opt.Rand, c.usableBrokers()), func() kafka.TopicID { return a.ID })
	for _, record := range records {
		if r, ok := record.Message.(*schema.PartitionRecord); ok {
			r.LeaderEpoch, r.PartitionEpoch = int32(a.LeaderEpoch), int32(a.LeaderEpoch)
		}
	}
	return records, err
}

// maxAdoptedEpoch leaves room for later elections.
const maxAdoptedEpoch = math.MaxInt32 - 1<<24
