package maintain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/tiered"
)

// rebuildPlan has the entries to write, and the lines that explain them.
type rebuildPlan struct {
	entries                                 []*tiered.Segment
	steps, left, unusable, conflicts, holes []string
	failed                                  []string
}

var whyLeft = map[tiered.Verdict]string{
	tiered.BelowStart:  "they were deleted, and lie below the log start",
	tiered.Truncated:   "the log doesn't have these records, and highwater tiered diverged saves them",
	tiered.Superfluous: "other segments or the leader's disk have these records",
}

func (t *tieredTool) rebuild() error {
	partitions, foreign, err := t.partitions()
	if err != nil {
		return err
	}
	var plan rebuildPlan
	for _, p := range partitions {
		if err := t.planRebuild(&plan, p); err != nil {
			plan.failed = append(plan.failed, fmt.Sprintf("%v: %v", p.Partition, err))
		}
		plan.left = append(plan.left, p.describeIncomplete()...)
	}
	slices.Sort(plan.left)
	for _, name := range slices.Sorted(maps.Keys(foreign)) {
		plan.left = append(plan.left, fmt.Sprintf("%s: %s; the topic is deleted, isn't tiered, is hidden from this user, or belongs to another cluster", name, tool.Many(foreign[name], "segment")))
	}
	if t.restored != "" && len(foreign) > 0 {
		plan.left = append(plan.left, "This cluster was restored from a backup. If the original has never used this prefix, --own-prefix also takes what Kafka or Highwater 0.4.0 has uploaded here.")
	}
	t.Env.Printf("The bucket has %s.\n", tool.Many(len(t.stored), "segment"))
	t.section("Plan: write these entries to "+kafka.RemoteLogMetadata+":", plan.steps)
	t.section("These stay in the bucket without an entry:", plan.left)
	t.section("These can't be used. Restore their objects, or list their key pair in --config:", plan.unusable)
	t.section("These partitions get no entries, because the bucket has two histories. One that has entries stays. Name all segments of the other with --leave-out:", plan.conflicts)
	t.section("These partitions get no entries yet:", plan.failed)
	t.section("These offsets stay unreadable, because the bucket and prefix in --config have no usable segment for them:", plan.holes)
	orphans := t.reportOrphans()
	if plan.entries == nil {
		t.Env.Println("There is no entry to write. Nothing was changed.")
	} else if err := t.confirm(); err != nil {
		return err
	} else if err := t.writeEntries(plan.entries); err != nil {
		t.resume = "The command can be repeated."
		return fmt.Errorf("write to %s: %w", kafka.RemoteLogMetadata, err)
	}
	if plan.unusable != nil || plan.conflicts != nil || plan.holes != nil || plan.failed != nil || orphans {
		return tool.Exit(1)
	}
	return nil
}

func (t *tieredTool) planRebuild(plan *rebuildPlan, p *tieredPartition) error {
	found, err := t.readManifests(plan, p)
	if err != nil {
		return err
	}
	listing, err := t.listing(p)
	if err != nil {
		return err
	}
	log, err := t.leaderLog(p)
	if err != nil {
		return fmt.Errorf("ask its leader: %w", err)
	}
	if log != nil && log.History.End == 0 { // it has started empty, and may be resumed
		log = nil
	}
	if log == nil && found != nil {
		if err := t.checkNoKafka(p); err != nil {
			return err
		}
	}
	verdicts := listing.Judge(found, log)
	conflicts, err := t.conflicts(p, listing.Overlaps(found, verdicts))
	if err != nil {
		return err
	}
	if conflicts != nil {
		plan.conflicts = append(plan.conflicts, conflicts...)
		for _, s := range found {
			plan.conflicts = append(plan.conflicts, fmt.Sprintf("  without an entry: %s, uploaded at %s", segmentName(s.Start, s.ID), moment(s.EventTime)))
		}
		return nil
	}
	judged := map[tiered.Verdict][]*tiered.Segment{}
	for i, s := range found {
		judged[verdicts[i]] = append(judged[verdicts[i]], s)
	}
	for _, v := range slices.Sorted(maps.Keys(judged)) {
		line := describeSegments(p, judged[v])
		if v == tiered.Relist {
			plan.steps = append(plan.steps, line)
		} else {
			plan.left = append(plan.left, line+"; "+whyLeft[v])
		}
	}
	entries := judged[tiered.Relist]
	slices.SortFunc(entries, func(a, b *tiered.Segment) int { return cmp.Compare(a.Start, b.Start) })
	plan.entries = append(plan.entries, entries...)
	if log != nil {
		if holes := log.Holes(listing.With(entries)); holes != nil {
			plan.holes = append(plan.holes, fmt.Sprintf("%v: %s", p.Partition, offsetRanges(holes)))
		}
	}
	return nil
}

func (p *tieredPartition) describeIncomplete() (lines []string) {
	for _, f := range p.incomplete {
		lines = append(lines, fmt.Sprintf("%v: %s lacks an object; it was lost, or its upload or deletion hasn't finished", p.Partition, segmentName(f.Start, f.ID)))
	}
	return lines
}

func describeSegments(p *tieredPartition, segments []*tiered.Segment) string {
	var spans []tiered.Span
	for _, s := range segments {
		spans = append(spans, tiered.Span{From: s.Start, End: s.Last + 1})
	}
	return fmt.Sprintf("%v: %s with the offsets %s", p.Partition, tool.Many(len(segments), "segment"), offsetRanges(spans))
}

// parallelManifests is a guess. It hides the store's latency.
const parallelManifests = 32

// readManifests returns the entries that a partition lacks, the newest upload first.
func (t *tieredTool) readManifests(plan *rebuildPlan, p *tieredPartition) (found []*tiered.Segment, _ error) {
	for some := range slices.Chunk(p.unlisted, parallelManifests) {
		entries, errs := make([]*tiered.Segment, len(some)), make([]error, len(some))
		var reading sync.WaitGroup
		for i, f := range some {
			reading.Go(func() { entries[i], errs[i] = t.store.Entry(t.Env.Context, f) })
		}
		reading.Wait()
		for i, err := range errs {
			switch {
			case err == nil:
				found = append(found, entries[i])
			case errors.Is(err, tiered.ErrUnreadable):
				plan.unusable = append(plan.unusable, err.Error())
			case !errors.Is(err, tiered.ErrMissing): // or it was deleted since the listing
				return nil, err
			}
		}
	}
	slices.Sort(plan.unusable)
	slices.SortFunc(found, func(a, b *tiered.Segment) int {
		return cmp.Or(cmp.Compare(b.EventTime, a.EventTime), a.ID.Compare(b.ID))
	})
	return found, nil
}

// conflicts describes the pairs of segments that have different records where they overlap.
func (t *tieredTool) conflicts(p *tieredPartition, overlaps []tiered.Overlap) (lines []string, _ error) {
	for _, o := range overlaps {
		a, errA := t.reader.Batch(t.Env.Context, o.A, o.Offset)
		b, errB := t.reader.Batch(t.Env.Context, o.B, o.Offset)
		switch err := cmp.Or(errA, errB); {
		case errors.Is(err, tiered.ErrMissing), errB != nil && t.leavesOut(o.B):
		case err != nil:
			return nil, fmt.Errorf("compare two segments: %w; %s", err, unreadableAdvice)
		case a != nil && b != nil && a.CRC() != b.CRC():
			lines = append(lines, fmt.Sprintf("%v: offset %d differs between %s and %s", p.Partition, o.Offset, segmentName(o.A.Start, o.A.ID), segmentName(o.B.Start, o.B.ID)))
			if empty := emptyOf(o, a, b); empty != nil {
				lines = append(lines, fmt.Sprintf("  %s has no record there, as after skip-lost. To get the records back, name only that one with --leave-out.", segmentName(empty.Start, empty.ID)))
			}
		}
	}
	return lines, nil
}

// emptyOf returns the segment whose batch has no records, if the other's has some.
func emptyOf(o tiered.Overlap, a, b record.Batch) *tiered.Segment {
	switch {
	case a.Count() == 0 && b.Count() > 0:
		return o.A
	case b.Count() == 0 && a.Count() > 0:
		return o.B
	}
	return nil
}

// leaderLog returns nil if the partition has no leader.
func (t *tieredTool) leaderLog(p *tieredPartition) (*tiered.LeaderLog, error) {
	const earliest, earliestLocal = -2, -4
	if p.state.Leader < 0 {
		return nil, nil
	}
	tp := p.name()
	start := t.Admin.ListOffsets([]kafka.TopicPartition{tp}, earliest)[tp]
	local := t.Admin.ListOffsets([]kafka.TopicPartition{tp}, earliestLocal)[tp]
	if err := cmp.Or(start.Err, local.Err); err != nil {
		return nil, err
	}
	h, err := tiered.AskHistory(kafka.LeaderEpoch(p.state.LeaderEpoch), func(epoch kafka.LeaderEpoch) (kafka.OffsetAndEpoch, error) { return t.endOfEpoch(p, epoch) })
	if err != nil {
		return nil, err
	}
	return &tiered.LeaderLog{Start: start.Offset, LocalStart: local.Offset, History: h}, nil
}

func (t *tieredTool) endOfEpoch(p *tieredPartition, epoch kafka.LeaderEpoch) (end kafka.OffsetAndEpoch, _ error) {
	req, q := kmsg.NewPtrOffsetForLeaderEpochRequest(), kmsg.NewOffsetForLeaderEpochRequestTopicPartition()
	req.ReplicaID, q.Partition, q.CurrentLeaderEpoch, q.LeaderEpoch = -1, p.Index, p.state.LeaderEpoch, int32(epoch)
	req.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: p.Topic, Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{q}}}
	resp, err := t.Admin.Leader(p.state.Leader, req)
	if err != nil {
		return end, err
	}
	topics := resp.(*kmsg.OffsetForLeaderEpochResponse).Topics
	if len(topics) != 1 || len(topics[0].Partitions) != 1 {
		return end, errors.New("the response lacks the partition")
	}
	a := topics[0].Partitions[0]
	if a.ErrorCode != 0 {
		return end, fmt.Errorf("%w; if the leader has just changed, repeat the command", kerr.ForCode(a.ErrorCode))
	}
	return kafka.OffsetAndEpoch{Offset: a.EndOffset, Epoch: kafka.LeaderEpoch(a.LeaderEpoch)}, nil
}

// writeEntries writes the records that the uploads once wrote.
func (t *tieredTool) writeEntries(entries []*tiered.Segment) error {
	err := t.writeCatalog(entries, t.catalog.Relisting)
	if err == nil {
		t.Env.Printf("Wrote the entries of %s.\n", tool.Many(len(entries), "segment"))
	}
	return err
}

// writeCatalog writes records about segments.
func (t *tieredTool) writeCatalog(entries []*tiered.Segment, valuesOf func(*tiered.Segment) ([][]byte, error)) error {
	const perRequest = 1000
	options, err := t.Admin.Config.ConnectionOptions()
	if err != nil {
		return err
	}
	// Producer ids need the controller. A repeated record does no harm.
	producer, err := kgo.NewClient(append(slices.Concat(options, client.PlainOptions(t.Admin.Config, io.Discard)),
		kgo.DefaultProduceTopic(kafka.RemoteLogMetadata), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DisableIdempotentWrite(),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MetadataMinAge(100*time.Millisecond))...)
	if err != nil {
		return err
	}
	defer producer.Close()
	for some := range slices.Chunk(entries, perRequest) {
		var records []*kgo.Record
		for _, s := range some {
			values, err := valuesOf(s)
			if err != nil {
				return err
			}
			for _, v := range values {
				records = append(records, &kgo.Record{Partition: tiered.CatalogPartition(s.Partition, t.catalogParts), Value: v})
			}
		}
		ctx, cancel := context.WithTimeout(t.Env.Context, t.Admin.Timeout)
		err := producer.ProduceSync(ctx, records...).FirstErr()
		cancel()
		if err != nil {
			return err
		}
	}
	return nil
}
