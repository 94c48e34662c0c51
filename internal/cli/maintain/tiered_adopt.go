package maintain

// highwater tiered adopt restores a topic of which only the bucket is left. It creates the topic
// with its old id, and then runs rebuild and resume. Until then its leaders take no writes.

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/tiered"
	"github.com/highwater/highwater/internal/tiered/remote"
)

// orphan is a topic that has uploads without entries, and that the cluster doesn't know.
type orphan struct {
	name     string
	id       kafka.TopicID
	segments int
	uploaded int64
}

func (o *orphan) String() string {
	return fmt.Sprintf("%s with the id %v: %s, last uploaded at %s", o.name, o.id, tool.Many(o.segments, "segment"), moment(o.uploaded))
}

// orphans returns those that the options choose.
func (t *tieredTool) orphans() []*orphan {
	byID := map[kafka.TopicID]*orphan{}
	for _, f := range t.stored { // any order: sorted below
		id := f.Partition.TopicID
		if _, known := t.topics[id]; known || !t.adopted.IsZero() || !f.Complete() || !t.lacksEntry(f) || !t.chooses(f.Partition) {
			continue
		}
		o := cmp.Or(byID[id], &orphan{name: f.Partition.Topic, id: id})
		o.segments, o.uploaded, byID[id] = o.segments+1, max(o.uploaded, f.Uploaded), o
	}
	return slices.SortedFunc(maps.Values(byID), func(a, b *orphan) int { return cmp.Or(cmp.Compare(a.name, b.name), a.id.Compare(b.id)) })
}

// reportOrphans reports whether the bucket has records that only adopt can restore.
func (t *tieredTool) reportOrphans() bool {
	var lines []string
	for _, o := range t.orphans() {
		lines = append(lines, o.String())
	}
	t.section("The bucket has topics that this cluster doesn't know, or hides from this user. If their cluster is lost, highwater tiered adopt restores them:", lines)
	return lines != nil
}

// adopter is highwater tiered adopt.
type adopter struct {
	*resumer
	safeguard.Adoption
	logs  []*tiered.UploadedLog
	seals []*remote.Seal
	lines []string // of the plan
	holes []string
}

func newAdopter(t *tieredTool, id, partitions, factor *tool.Option) (*adopter, error) {
	a := &adopter{resumer: &resumer{tieredTool: t, offsets: "all", epoch: -1, newest: true}}
	if t.topic == "" || t.partition >= 0 {
		return nil, errors.New("name one whole topic with --topic; highwater tiered rebuild lists the bucket's topics")
	}
	text, err := t.Get(id)
	if err == nil && t.Has(id) {
		a.ID, err = kafka.ParseUUID(text)
	}
	if err != nil {
		return nil, errors.New("--topic-id takes one id, which has 22 characters")
	}
	n, badFactor := t.number(factor)
	if a.Partitions, err = t.number(partitions); err != nil || badFactor != nil || n > math.MaxInt16 {
		return nil, errors.New("--partitions and --replication-factor take one number each")
	}
	a.Name, a.ReplicationFactor = t.topic, int16(n)
	return a, nil
}

func (a *adopter) run() error {
	if err := a.chooseTopic(); err != nil {
		return err
	}
	if err := a.planAdoption(); err != nil {
		return err
	}
	a.section(fmt.Sprintf("Plan: create %s with the id %v and %s, and with unlimited retention:", a.Name, a.ID, tool.Many(int(a.Partitions), "partition")), a.lines)
	a.section("The topic can't be adopted yet:", a.obstacles)
	if a.obstacles != nil {
		return tool.Exit(1)
	}
	if err := a.create(true); err != nil {
		return err
	}
	a.Env.Println("The bucket shows neither the topic's configs, nor later partitions without uploads, nor deletions after the last upload.")
	a.Env.Println("This cluster will write to the topic's objects, and delete them with the topic.")
	if !a.ownPrefix && !a.Has(a.dryRun) {
		a.Env.Println("Nothing was changed. If no other cluster uses them, now or later, say so with --own-prefix.")
		return tool.Exit(1)
	}
	if err := a.confirm(); err != nil {
		return err
	}
	a.resume = "If the topic exists, go on with highwater tiered rebuild and highwater tiered resume. Otherwise repeat the command."
	for _, s := range a.seals {
		if _, err := a.store.Copy(a.Env.Context, &s.Segment, s.Objects); err != nil {
			return fmt.Errorf("upload the end of %v: %w", s.Partition, err)
		}
	}
	if err := a.create(false); err != nil {
		return err
	}
	return a.restore()
}

func (a *adopter) chooseTopic() error {
	if a.named(a.Name).Topic != nil {
		return fmt.Errorf("the topic %s exists; if it has the id in the bucket, use highwater tiered rebuild and resume; otherwise copy its records to another topic, and then delete it", a.Name)
	}
	found := slices.DeleteFunc(a.orphans(), func(o *orphan) bool { return !a.ID.IsZero() && o.id != a.ID })
	switch len(found) {
	case 0:
		return errors.New("the bucket and prefix of --config have no such topic without entries; a deleted topic may need highwater undelete")
	case 1:
		a.ID = found[0].id
		return nil
	}
	a.Env.Println("Several topics have had this name. Choose one with --topic-id:")
	for _, o := range found {
		a.Env.Printf("  %v\n", o)
	}
	return tool.Exit(1)
}

// uploadedPartitions returns the partitions with objects, as if they had no leaders.
func (a *adopter) uploadedPartitions() []*tieredPartition {
	byIndex := map[int32]*tieredPartition{}
	for _, f := range a.stored { // any order: sorted below
		if f.Partition.TopicID != a.ID || !a.lacksEntry(f) {
			continue
		}
		p := cmp.Or(byIndex[f.Partition.Index], &tieredPartition{Partition: f.Partition, state: kmsg.MetadataResponseTopicPartition{Leader: -1}})
		byIndex[p.Index] = p
		if f.Complete() {
			p.unlisted = append(p.unlisted, f)
		} else {
			p.incomplete = append(p.incomplete, f)
		}
	}
	return slices.SortedFunc(maps.Values(byIndex), func(p, q *tieredPartition) int { return cmp.Compare(p.Index, q.Index) })
}

func (a *adopter) planAdoption() error {
	partitions := a.uploadedPartitions()
	least := partitions[len(partitions)-1].Index + 1
	if a.Partitions >= 0 && a.Partitions < least {
		return fmt.Errorf("--partitions must be at least %d, because partition %d has uploads", least, least-1)
	}
	a.Partitions = max(a.Partitions, least)
	for _, p := range partitions {
		if err := a.examine(p); err != nil {
			a.obstacles = append(a.obstacles, fmt.Sprintf("%v: %v", p.Partition, err))
		}
	}
	for _, log := range a.logs {
		seal, err := a.reader.Seal(a.Env.Context, log, a.LeaderEpoch, client.RandomUUID())
		if err != nil {
			return fmt.Errorf("%v: %w; %s", log.Tip.Partition, err, unreadableAdvice)
		}
		a.describeLog(log, seal)
	}
	a.LeaderEpoch++
	return nil
}

// examine tries the rebuild on the tool's own copy of the catalogue, and chooses the history.
func (a *adopter) examine(p *tieredPartition) error {
	var plan rebuildPlan
	if err := a.planRebuild(&plan, p); err != nil {
		return err
	}
	if problems := slices.Concat(plan.unusable, plan.conflicts); problems != nil {
		a.obstacles = append(a.obstacles, problems...)
		return errors.New("for each segment above, " + unreadableAdvice)
	}
	for _, s := range plan.entries {
		started := *s
		started.State = tiered.CopyStarted
		a.catalog.Apply(tiered.Record{Segment: started})
		a.catalog.Apply(tiered.Record{Segment: *s})
		a.LeaderEpoch = max(a.LeaderEpoch, s.LastEpoch()+1)
	}
	p.unlisted = nil
	if plan.entries == nil {
		return fmt.Errorf("%s; %s", p.describeIncomplete()[0], unreadableAdvice)
	}
	log, err := a.chooseLog(p, 0)
	if err != nil {
		return err
	}
	for _, s := range plan.entries {
		if s.Last < log.Start { // with an entry, the leader would delete it
			a.leftOut = append(a.leftOut, s.ID)
		}
	}
	a.logs = append(a.logs, log)
	return nil
}

func (a *adopter) describeLog(log *tiered.UploadedLog, seal *remote.Seal) {
	p := log.Tip.Partition
	a.lines = append(a.lines, fmt.Sprintf("%v: serve the offsets %d-%d. The last upload was at %s.", p, log.Start, log.Tip.Last, moment(log.Tip.EventTime)))
	if holes := log.Gaps(tiered.Marks{Start: log.Start, LocalStart: log.Tip.Last + 1}); holes != nil {
		a.holes = append(a.holes, fmt.Sprintf("%v: %s", p, offsetRanges(holes)))
		a.lines = append(a.lines, fmt.Sprintf("%v: the bucket lacks the offsets %s.", p, offsetRanges(holes)))
	}
	if seal == nil {
		return
	}
	a.seals = append(a.seals, seal)
	for _, t := range seal.Aborted {
		a.lines = append(a.lines, fmt.Sprintf("%v: abort the transaction of producer %d that began at offset %d.", p, t.ProducerID, t.TxnFirstOffset))
	}
}

func (a *adopter) create(validateOnly bool) error {
	a.ValidateOnly = validateOnly
	_, err := calls.AdoptTiered.Answer(a.Admin.Controller("adopt", calls.AdoptTiered.Request(a.Adoption)))
	return ofController(err)
}

// restore runs rebuild and resume for the new topic. The operator has confirmed both.
func (a *adopter) restore() (err error) {
	a.confirmed, a.adopted = true, a.ID
	if a.stored, err = a.store.Inventory(a.Env.Context); err != nil {
		return err
	}
	if err := a.awaitLeaders(); err != nil {
		return err
	}
	for _, step := range []func() error{a.rebuild, a.resumer.run} {
		a.catalog = tiered.Catalog{}
		if err := a.readCatalog(); err != nil {
			return err
		}
		if err := step(); err != nil {
			return err
		}
	}
	a.resume = ""
	a.Env.Printf("Adopted %s. It keeps all records until you set its retention.ms or retention.bytes.\n", a.Name)
	a.section("Consumers stop at these offsets. Restore their objects and run highwater tiered rebuild, or give them up with highwater skip-lost:", a.holes)
	if a.holes != nil {
		return tool.Exit(1)
	}
	return nil
}

func (a *adopter) awaitLeaders() error {
	return a.poll(func(waited time.Duration) (bool, error) {
		err := a.readMetadata()
		partitions := a.topics[a.ID].Partitions
		ready := partitions != nil && !slices.ContainsFunc(partitions, func(p kmsg.MetadataResponseTopicPartition) bool { return p.Leader < 0 })
		if ready { // each broker that may be asked must know its configs
			_, unknown := a.tieredTopics()
			ready = unknown == nil
		}
		if err == nil && !ready && waited > resumeTimeout {
			err = errors.New("the new topic has no leaders; run highwater doctor")
		}
		return ready, err
	})
}
