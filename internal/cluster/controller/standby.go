package controller

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/metadata/undelete"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/standby"
)

// pairing carries out the commands of package standby, and refuses what the role forbids.
type pairing struct {
	c      *Controller
	text   string // that cached was decoded from
	cached pair.State
}

func (p *pairing) state() *pair.State {
	if text := pair.Text(p.c.Image()); text != p.text {
		p.text, p.cached = text, pair.Of(p.c.Image())
	}
	return &p.cached
}

func (p *pairing) handle(x *Context, req kmsg.Request) (Result, bool) {
	if err := p.screen(req); err != nil {
		return Result{Response: schema.ErrorResponse(req, err)}, true
	}
	var res Result
	resp, ok := calls.StandbyCommand.Serve(req, calls.Listener{}, func(command standby.Command, reply calls.Reply[standby.Outcome]) kmsg.Response {
		var outcome standby.Outcome
		res, outcome = p.obey(x, command)
		return reply(outcome, nil)
	})
	res.Response = resp
	return res, ok
}

func (p *pairing) obey(x *Context, command standby.Command) (res Result, outcome standby.Outcome) {
	outcome.State = *p.state()
	if command.Restore != nil {
		command, outcome.Sender = *command.Restore, &standby.Login{Principal: x.Principal}
	}
	if command.State != nil {
		var err error
		if res, err = p.run(x, &command); err != nil {
			res, outcome.Error, outcome.Code = Result{}, err.Error(), standby.CodeOf(err)
		} else {
			outcome.State = *command.State
		}
	}
	return res, outcome
}

// epochShift makes a broker's epoch the offset of its registration, and not that of the records
// before it. A standby may see only some of these, and would later take the epoch for a fork.
func (p *pairing) epochShift(before []Record) int64 {
	if p.state().Role == pair.None {
		return 0
	}
	return int64(len(before))
}

// notePolicy puts a note before each change of the cleanup policy.
func (p *pairing) notePolicy(x Context, res Result) Result {
	if p.state().Role != pair.Primary {
		return res
	}
	var changes []*schema.ConfigRecord
	for _, r := range res.Records {
		if change, ok := r.Message.(*schema.ConfigRecord); ok {
			changes = append(changes, change)
		}
	}
	notes := standby.NotePolicy(p.c.Image(), changes, x.Now.UnixMilli())
	res.Records = append(appendConfigs(nil, limitRemovals(notes, MaxRecords-len(res.Records))...), res.Records...)
	return res
}

// limitRemovals leaves out removals of outdated notes until at most limit records remain. Otherwise
// many deleted topics would make every later change too large. The next change removes more.
func limitRemovals(notes []*schema.ConfigRecord, limit int) []*schema.ConfigRecord {
	excess := len(notes) - limit
	return slices.DeleteFunc(notes, func(r *schema.ConfigRecord) bool {
		if r.Value != nil {
			return false
		}
		excess--
		return excess >= 0
	})
}

// errNotPrimary makes an admin client ask for metadata, which leads it to the primary.
var errNotPrimary = kerr.NotController.With("This cluster is not the primary. See highwater standby status.")

func (p *pairing) screen(req kmsg.Request) error {
	s, copied := p.state(), false
	if s.Role == pair.None {
		return nil
	}
	switch q := req.(type) {
	case *kmsg.BrokerRegistrationRequest:
		if !slices.ContainsFunc(q.Features, func(f kmsg.BrokerRegistrationRequestFeature) bool { return f.Name == safeguard.Feature.Name }) {
			return kerr.UnsupportedVersion.With("This broker would ignore the cluster's role. It can only join after highwater standby detach, which gives the standby up for good.")
		}
	case *kmsg.CreateTopicsRequest:
		copied = slices.ContainsFunc(q.Topics, func(t kmsg.CreateTopicsRequestTopic) bool { return !describe.Local(t.Topic) })
	case *kmsg.DeleteTopicsRequest, *kmsg.CreatePartitionsRequest, *kmsg.CreateACLsRequest, *kmsg.DeleteACLsRequest, *kmsg.AlterClientQuotasRequest:
		copied = true
	case *kmsg.AlterUserSCRAMCredentialsRequest:
		isCopy := func(user string) bool { return !s.PeerIsKafka && !slices.Contains(s.OwnUsers, user) }
		for _, u := range q.Upsertions {
			copied = copied || isCopy(u.Name)
		}
		for _, u := range q.Deletions {
			copied = copied || isCopy(u.Name)
		}
	case *kmsg.AlterPartitionAssignmentsRequest:
		var command undelete.Command
		if !s.Role.Serves() && calls.Undelete.Field.GetJSON(&q.UnknownTags, &command) && !command.Purge {
			return kerr.InvalidRequest.With("Only a primary can restore a topic. Run highwater standby switch first.")
		}
	}
	if copied && !s.Role.Serves() {
		return errNotPrimary
	}
	return nil
}

// checkTier refuses a tiered topic in a pair. It would silently lack a copy, and keep its cluster
// from rejoining.
func (p *pairing) checkTier(res metadata.Resource, ch configChange) error {
	if res.Type != metadata.ResourceTopic || !describe.EnablesTier(ch.name, ch.value) || p.state().Role == pair.None {
		return nil
	}
	return kerr.InvalidConfig.With("Topic %s can't have %s=true, because a standby can't copy tiered topics. "+
		"Tiering would cost the standby: a detached one can't return, and no new one can follow while any topic is tiered.", res.Name, ch.name)
}

func (p *pairing) checkConfig(res metadata.Resource, ch configChange) error {
	s, key := p.state(), ch.name
	ownGroups := s.PeerIsKafka && (res.Type == metadata.ResourceGroup || res.Type == metadata.ResourceClientMetrics)
	switch {
	case strings.HasPrefix(key, pair.Prefix):
		return kerr.InvalidConfig.With("%s can't be set this way. Use highwater standby.", key)
	case !s.Role.Serves() && standby.Copied(res, key) && !ownGroups:
		return errNotPrimary
	}
	return p.checkTier(res, ch)
}

// run puts the state after the other changes, because the records may span batches. If the state
// isn't written, the earlier records do no harm, and the command is repeated.
func (p *pairing) run(x *Context, command *standby.Command) (res Result, err error) {
	img, s := p.c.Image(), command.State
	if s.Version != p.state().Version {
		return res, standby.ErrChanged
	}
	s.StoresLists = true
	if command.OnlyProgress {
		if late := s.Progress.EarliestCut < p.state().Progress.EarliestCut; !late {
			res.Records = appendConfigs(nil, s.Record())
		}
		return res, nil
	}
	s.Version++
	if command.ConfirmPrimary {
		s.ConfirmedOffset = p.c.next
	}
	if s.Role == pair.Standby && p.state().Role != pair.Standby {
		res.Records = p.c.keeper.stopTracking()
	}
	switch was := p.state().Role; {
	case was != pair.Restoring && s.Role == pair.Restoring:
		err = standby.CheckEmpty(img) // a client may have created a topic since the plan
	case was == pair.Restoring && s.Role == pair.None && command.Catalog != nil:
		err = errors.Join(p.raiseEpochs(command, &res), p.copyCatalog(x, command, &res))
		s.Promotion.FirstLeaderEpoch = s.FirstLeaderEpoch
	case command.Catalog != nil:
		err = p.copyCatalog(x, command, &res)
	default:
		err = p.raiseEpochs(command, &res)
	}
	if s.FirstProducerID > max(img.NextProducerID(), 0) {
		res.Records = append(res.Records, Record{&schema.ProducerIdsRecord{BrokerID: -1, BrokerEpoch: -1, NextProducerID: s.FirstProducerID}, 0})
	}
	res.Records = appendConfigs(res.Records, s.WriteValues(img, command.Lists())...)
	if command.Reason != "" {
		res.Notices = append(res.Notices, Notice{"changed the state of the pair", []any{"role", standby.RoleName(s.Role), "term", s.Term, "reason", command.Reason}})
	}
	if err != nil {
		return res, err
	}
	return res, p.rehearse(res.Records)
}

// rehearse returns an error unless records can be encoded and replayed. They come from another
// cluster, and a bad one would end this process.
func (p *pairing) rehearse(records []Record) (err error) {
	d := metadata.NewDelta(metadata.Empty())
	var buf []byte
	for i, r := range records {
		if buf, err = schema.AppendFrame(buf[:0], r.Message, r.Version); err != nil {
			return err
		}
		switch r.Message.(type) {
		case *schema.TopicRecord, *schema.AccessControlEntryRecord, *schema.UserScramCredentialRecord, *schema.ClientQuotaRecord:
			if err := d.Replay(metadata.Provenance{Offset: kafka.Offset(i)}, r.Message); err != nil {
				return err
			}
		}
	}
	return nil
}

func (p *pairing) raiseEpochs(command *standby.Command, res *Result) error {
	img, s := p.c.Image(), command.State
	if command.EpochStep > 0 {
		for t := range img.Topics() {
			for _, q := range t.Partitions() {
				s.FirstLeaderEpoch = max(s.FirstLeaderEpoch, q.LeaderEpoch)
			}
		}
		if s.FirstLeaderEpoch > math.MaxInt32-2*command.EpochStep {
			return errors.New("the leader epochs are used up")
		}
		s.FirstLeaderEpoch += command.EpochStep
		if s.Role == pair.Promoting {
			s.Promotion.FirstLeaderEpoch = s.FirstLeaderEpoch
		}
	}
	resigned := map[kafka.TopicIDPartition]kafka.LeaderEpoch{}
	topics := map[kafka.TopicID]bool{}
	for _, r := range command.Resigned {
		resigned[r.TopicIDPartition], topics[r.TopicID] = r.LeaderEpoch, true
	}
	raisesAll := command.EpochStep > 0 || command.BumpEpochs
	for t := range img.Topics() {
		if !raisesAll && !topics[t.ID] {
			continue
		}
		for n, q := range t.Partitions() {
			id := kafka.TopicIDPartition{TopicID: t.ID, Partition: n}
			epoch, ok := resigned[id]
			leaderResigned := ok && epoch == q.LeaderEpoch
			if command.EpochStep > 0 {
				res.Records = append(res.Records, p.c.withEpoch(id, s.FirstLeaderEpoch))
			} else if q.Leader != kafka.NoBroker && (command.BumpEpochs || leaderResigned) {
				res.Records = append(res.Records, p.c.nextLeaderEpoch(id, q.Leader))
			}
		}
	}
	return nil
}

func (p *pairing) copyCatalog(x *Context, command *standby.Command, res *Result) error {
	c, img := p.c, p.c.Image()
	d := standby.Diff(img, *p.state(), command.Catalog)
	if internal := d.Internal(); internal != nil {
		d, res.Atomic = internal, true
	} else if i := slices.IndexFunc(d.GrowTopics, p.revives); i >= 0 {
		return p.revive(d.GrowTopics[i], d.Only(d.GrowTopics[i].Name), command, x, res)
	}
	for _, t := range d.RemoveTopics {
		if p.state().Role == pair.Restoring { // it may be incomplete, so undelete must not bring it back
			res.Records = append(res.Records, c.version(&schema.RemoveTopicRecord{TopicID: t.ID}))
		} else {
			p.keep(x, t, res)
		}
	}
	var partitions []Record // they follow the configs, so that no log begins without them
	for _, t := range d.GrowTopics {
		have := 0
		earlier, wasKept := undelete.Get(img, t.ID)
		if own := img.TopicByID(t.ID); own != nil {
			have = own.Len()
		} else if err := c.names.checkNew(img, t.Name); err != nil {
			return err
		} else {
			if wasKept {
				res.Records = appendConfigs(res.Records, earlier.Erase(img)...)
			}
			res.Records = append(res.Records, c.version(&schema.TopicRecord{Name: t.Name, TopicID: t.ID}))
		}
		place := newPlacer(c.opt.Rand, c.usableBrokers())
		wanted := cmp.Or(command.ReplicationFactor, max(t.Factor, int(c.opt.DefaultReplicationFactor)))
		factor := max(1, min(wanted, place.total))
		added, err := c.place(nil, t.ID, int32(have), len(t.Leaders)-have, factor, place)
		if err != nil {
			return fmt.Errorf("create %s: %w", t.Name, err)
		}
		for i, r := range added {
			r := r.Message.(*schema.PartitionRecord)
			r.LeaderEpoch, r.PartitionEpoch = int32(max(t.Leaders[have+i].Epoch, earlier.Epoch)+standby.EpochMargin), int32(earlier.Epoch)
		}
		partitions = append(partitions, added...)
	}
	for _, r := range d.Records {
		if a, ok := r.(*schema.AccessControlEntryRecord); ok {
			a.ID = c.randomID()
		}
		res.Records = append(res.Records, Record{r, 0})
	}
	for _, r := range d.RaiseEpochs {
		partitions = append(partitions, p.c.withEpoch(r.TopicIDPartition, r.LeaderEpoch))
	}
	res.Records = slices.Concat(c.clearOutdatedELRs(res.Records, c.racks), res.Records, partitions)
	return nil
}

// revives reports whether this cluster has kept logs for a topic that its source has restored.
func (p *pairing) revives(t describe.Topic) bool {
	entry, _ := undelete.Get(p.c.Image(), t.ID)
	layout, ok := entry.Layout(p.c.Image())
	return standby.Revives(p.c.Image(), t) && ok && len(layout.Partitions) <= maxKeptPartitions
}

// revive restores a kept topic as the copy of the source's, in one batch with its configs.
func (p *pairing) revive(t describe.Topic, d *standby.Changes, command *standby.Command, x *Context, res *Result) error {
	c, img := p.c, p.c.Image()
	if err := c.names.checkNew(img, t.Name); err != nil {
		return err
	}
	entry, _ := undelete.Get(img, t.ID)
	layout, _ := entry.Layout(img)
	sources := p.sourcesOf(entry, layout, command)
	records := appendConfigs(c.keeper.takeName(t.Name, t.ID), entry.Erase(img)...) // its outcomes are outdated
	records = append(records, c.version(&schema.TopicRecord{Name: t.Name, TopicID: t.ID}))
	for _, r := range d.Records {
		records = append(records, Record{r, 0})
	}
	for i, s := range sources {
		if !c.active(s.Broker) {
			return fmt.Errorf("revive %s: broker %d can't lead partition %d now", t.Name, s.Broker, i)
		}
		epoch := max(entry.Epoch, s.LastEpoch)
		if i < len(t.Leaders) {
			epoch = max(epoch, t.Leaders[i].Epoch)
		}
		records = append(records, c.keeper.partitionRecord(t.ID, int32(i), layout.Partitions[i], s, epoch+standby.EpochMargin))
		sources[i].Complete = true // or a leader would abort what the source or a cut commits
	}
	if entry.AtLeast == undelete.ForGood { // only this cluster may have some of its records
		command.State.MayHaveDivergedAt = max(x.Now.UnixMilli(), command.State.CaughtUpAt+1)
	}
	entry.Restoring, entry.Untracked, layout.Sources = true, false, sources
	res.Records, res.Atomic = appendConfigs(records, entry.Write(layout)...), true
	res.Notices = append(res.Notices, keptNote("reviving the kept logs of a topic that the source has restored", entry, "as", t.Name))
	return nil
}

// sourcesOf returns a command's plan for a revival. Without one, as in a restore, any active
// replica leads with the log that it has.
func (p *pairing) sourcesOf(entry undelete.Topic, layout undelete.Layout, command *standby.Command) []undelete.Source {
	for _, r := range command.Revivals {
		if r.Deletion == entry.Deletion() && len(r.Sources) == len(layout.Partitions) {
			return r.Sources
		}
	}
	var active []kafka.BrokerID
	for b := range p.c.Image().Brokers() {
		if p.c.active(b.ID) {
			active = append(active, b.ID)
		}
	}
	return undelete.Plan(entry, layout, active, nil)
}

// keep deletes a topic that the source lacks, and keeps it for a day. If a former primary has it,
// this may be the only copy, so it stays until somebody purges it.
func (p *pairing) keep(x *Context, t *metadata.Topic, res *Result) {
	img := p.c.Image()
	if earlier, ok := undelete.Get(img, t.ID); ok {
		res.Records = appendConfigs(res.Records, earlier.Erase(img)...)
	}
	k, layout := undelete.Of(img, t, x.Now.UnixMilli())
	k.Untracked, k.AtLeast = true, (24 * time.Hour).Milliseconds()
	if p.state().CopiedMetadataOffset == 0 {
		k.AtLeast = undelete.ForGood
	}
	res.Records = append(appendConfigs(res.Records, k.Write(layout)...), p.c.version(&schema.RemoveTopicRecord{TopicID: t.ID}))
	res.Notices = append(res.Notices, keptNote("keeping a topic that the source lacks for highwater undelete", k))
}
