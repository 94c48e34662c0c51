package maintain

// highwater tiered adopt restores a topic of which only the bucket is left. It creates the topic
// with its old id, and then runs rebuild and resume. Until then its leaders take no writes.

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/tiered"
	"github.com/highwater/highwater/internal/tiered/remote"
	"github.com/highwater/highwater/internal/tiered/tieredplan"
)

// reportOrphans reports whether the bucket has records that only adopt can restore.
func (t *tieredTool) reportOrphans() bool {
	if t.adopted {
		return false
	}
	var lines []string
	for _, o := range t.Orphans() {
		lines = append(lines, o.String())
	}
	t.section("The bucket has topics that this cluster doesn't know, or hides from this user. If their cluster is lost, highwater tiered adopt restores them:", lines)
	return lines != nil
}

// adopter is highwater tiered adopt.
type adopter struct {
	*tieredTool
	safeguard.Adoption
	epochs map[int32]kafka.LeaderEpoch // of the chosen histories, by partition
	seals  []*remote.Seal
	lines  []string // of the plan
	holes  []string
}

func newAdopter(t *tieredTool, id, partitions, factor, epochs *tool.Option) (*adopter, error) {
	a := &adopter{tieredTool: t, epochs: map[int32]kafka.LeaderEpoch{}}
	if t.Topic == "" || t.Index >= 0 {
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
	for _, word := range strings.Fields(strings.ReplaceAll(strings.Join(t.All(epochs), " "), ",", " ")) {
		first, second, _ := strings.Cut(word, ":")
		index, badIndex := strconv.ParseUint(first, 10, 31)
		epoch, badEpoch := strconv.ParseUint(second, 10, 31)
		if badIndex != nil || badEpoch != nil {
			return nil, fmt.Errorf("--leader-epoch takes a partition and an epoch from the plan, as in 0:4, and not %q", word)
		}
		a.epochs[int32(index)] = kafka.LeaderEpoch(epoch)
	}
	a.Name, a.ReplicationFactor = t.Topic, int16(n)
	return a, nil
}

func (a *adopter) run() error {
	plan, err := a.Adopt(a.Adoption, a.epochs)
	if namesakes, ok := errors.AsType[tieredplan.Namesakes](err); ok {
		a.Env.Println("Several topics have had this name. Choose one with --topic-id:")
		for _, o := range namesakes {
			a.Env.Printf("  %v\n", o)
		}
		return tool.Exit(1)
	} else if err != nil {
		return err
	}
	a.Adoption = plan.Adoption
	for _, log := range plan.Logs {
		seal, err := a.reader.Seal(a.Env.Context, log, plan.SealEpoch, client.RandomUUID())
		if err != nil {
			return fmt.Errorf("%v: %w; %s", log.Tip.Partition, err, tieredplan.UnreadableAdvice)
		}
		a.describeLog(log, seal)
		a.epochs[log.Tip.Partition.Index] = log.Tip.LastEpoch()
		if seal != nil {
			a.epochs[seal.Partition.Index] = seal.LastEpoch()
		}
	}
	a.section(fmt.Sprintf("Plan: create %s with the id %v and %s, and with unlimited retention:", a.Name, a.ID, tool.Many(int(a.Partitions), "partition")), a.lines)
	a.section("The topic can't be adopted yet:", plan.Obstacles)
	if plan.Obstacles != nil {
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

func (a *adopter) describeLog(log *tiered.UploadedLog, seal *remote.Seal) {
	p := log.Tip.Partition
	a.lines = append(a.lines, fmt.Sprintf("%v: serve the offsets %d-%d. The last upload was at %s.", p, log.Start, log.Tip.Last, moment(log.Tip.EventTime)))
	if holes := log.Gaps(tiered.Marks{Start: log.Start, LocalStart: log.Tip.Last + 1}); holes != nil {
		a.holes = append(a.holes, fmt.Sprintf("%v: %s", p, tieredplan.OffsetRanges(holes)))
		a.lines = append(a.lines, fmt.Sprintf("%v: the bucket lacks the offsets %s.", p, tieredplan.OffsetRanges(holes)))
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
func (a *adopter) restore() error {
	a.confirmed, a.adopted = true, true
	if err := a.listBucket(); err != nil {
		return err
	}
	if err := a.awaitLeaders(); err != nil {
		return err
	}
	all := &resumer{a.tieredTool, tieredplan.AllOf(a.epochs), true}
	for _, step := range []func() error{a.rebuild, all.run} {
		a.Catalog = tiered.Catalog{}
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
		partitions := a.Topics[a.ID].Partitions
		ready := partitions != nil && !slices.ContainsFunc(partitions, func(p kmsg.MetadataResponseTopicPartition) bool { return p.Leader < 0 })
		if ready { // each broker that may be asked must know its configs
			_, unknown := a.Facts.TieredTopics()
			ready = unknown == nil
		}
		if err == nil && !ready && waited > resumeTimeout {
			err = errors.New("the new topic has no leaders; run highwater doctor")
		}
		return ready, err
	})
}
