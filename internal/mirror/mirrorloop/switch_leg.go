package mirrorloop

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/mirror"
)

// leg is the part of a move that depends on one flow.
type leg struct {
	*flow
	side        mirror.Side // that the groups leave
	reader      *cluster    // of the cluster that they leave
	destination *cluster
	committed   bool // whether the groups' side is read without aborted records

	routes  map[kafka.TopicPartition]mirror.Route // by the partitions that the groups leave
	spans   map[kafka.TopicPartition]span         // of those partitions, when the groups had stopped
	slowest map[kafka.TopicPartition]kafka.Offset // the lowest offset of any group

	syncs    mirror.Syncs
	syncTail *tail
}

// legs sorts the partitions that groups read by the flow that knows their offsets.
func (s *Switch) legs(ctx context.Context, m *Move, offsets map[string]commits) (legs []*leg, err error) {
	bySide := []*leg{
		mirror.Upstream:   {flow: s.forward, side: mirror.Upstream, committed: s.forward.ReadsCommitted()},
		mirror.Downstream: {flow: s.backward, side: mirror.Downstream, committed: true},
	}
	unmoved := make(map[string]bool)
	for _, l := range bySide {
		l.reader, l.destination, l.routes = s.forward.reader, s.forward.target, make(map[kafka.TopicPartition]mirror.Route)
		l.slowest = make(map[kafka.TopicPartition]kafka.Offset)
	}
	for _, committed := range offsets {
		for tp, c := range committed {
			if r, ok := s.config.Route(s.forward.Source, s.forward.Target, tp.Topic); ok {
				l := bySide[r.From]
				if slowest, seen := l.slowest[tp]; !seen || c.Offset < slowest {
					l.routes[tp], l.slowest[tp] = r, c.Offset
				}
			} else {
				unmoved[tp.Topic] = true
			}
		}
	}
	for _, topic := range slices.Sorted(maps.Keys(unmoved)) {
		m.Notes = append(m.Notes, fmt.Sprintf("No flow copies %s to %s, so its offsets stay behind.", topic, s.forward.Target))
	}
	for _, l := range bySide {
		if len(l.routes) == 0 {
			continue
		}
		if l.spans, err = l.reader.spans(ctx, slices.Collect(maps.Keys(l.routes)), l.committed); err != nil {
			return nil, err
		}
		l.syncTail, legs = l.followSyncs(&l.syncs), append(legs, l)
	}
	return legs, nil
}

// upstream returns the name of a partition in the flow's syncs and positions.
func (l *leg) upstream(tp kafka.TopicPartition) kafka.TopicPartition {
	return kafka.TopicPartition{Topic: l.routes[tp].Upstream, Partition: tp.Partition}
}

// refresh updates the syncs, and returns for each partition up to where the other cluster has its
// records, or -1.
func (l *leg) refresh(ctx context.Context) (map[kafka.TopicPartition]kafka.Offset, error) {
	for _, t := range []*tail{l.syncTail, &l.positions.tail} {
		if err := t.catchUp(ctx, false); err != nil && !errors.Is(err, errNoTopic) {
			return nil, err
		}
	}
	var names []string
	for _, r := range l.routes {
		names = append(names, r.Upstream)
	}
	slices.Sort(names)
	topics, err := l.source.topics(ctx, slices.Compact(names)...)
	if err != nil {
		return nil, err
	}
	next, epochs := make(map[kafka.TopicPartition]kafka.Offset), make(map[kafka.TopicPartition]int32)
	for tp := range l.routes {
		up := l.upstream(tp)
		position, _, err := l.positions.of(up)
		if err != nil {
			return nil, err
		}
		l.syncs.Complete(up, position, topics[up.Topic].id)
		if next[up] = position.NextIn(topics[up.Topic].id); next[up] >= 0 && position.Epoch >= 0 && len(topics[up.Topic].leaders) > int(up.Partition) {
			epochs[up] = position.Epoch
		}
	}
	// The source may have lost its newest records while the mirror didn't look.
	ends, err := l.source.epochEnds(ctx, epochs)
	for up, end := range ends {
		if end < next[up] {
			next[up] = end
			l.syncs.Truncate(up, end)
		}
	}
	copied := make(map[kafka.TopicPartition]kafka.Offset)
	for tp := range l.routes {
		if copied[tp] = l.syncs.End(l.upstream(tp), l.side); l.side == mirror.Upstream {
			copied[tp] = max(copied[tp], next[tp])
		}
	}
	return copied, err
}

// behind returns a sentence for each partition with records that the other cluster isn't known to
// have.
func (l *leg) behind(ctx context.Context) (obstacles []string, err error) {
	copied, err := l.refresh(ctx)
	if err != nil {
		return nil, err
	}
	rest := make(map[kafka.TopicPartition]span)
	for tp, all := range l.spans {
		if rest[tp] = all.from(copied[tp]); copied[tp] < 0 && l.side == mirror.Downstream {
			rest[tp] = all.from(l.slowest[tp]) // the copy of an earlier topic
		}
	}
	counts, err := l.reader.count(ctx, rest, l.committed, 1)
	for _, tp := range client.SortedPartitions(counts) {
		if n := counts[tp].records; n > 0 && l.side == mirror.Upstream {
			obstacles = append(obstacles, fmt.Sprintf("%s has not yet copied %d of the records of %s.", l.Flow, n, tp))
		} else if n > 0 {
			obstacles = append(obstacles, fmt.Sprintf("%s has no note of %d of the records of %s, so %s may not have them.", l.Flow, n, tp, l.Source))
		}
	}
	return obstacles, err
}

// countLimit is the number of records in a partition up to which a count is exact.
const countLimit = 100000

// translate adds the new offsets of a group in the leg's partitions. An offset before all syncs
// becomes the start of the log. Records that the group hasn't read, and that the other cluster
// lacks, are a risk.
func (l *leg) translate(ctx context.Context, m *Move, g *GroupMove, offsets commits) error {
	partitions := slices.DeleteFunc(client.SortedPartitions(offsets), func(tp kafka.TopicPartition) bool { return l.routes[tp].Flow == nil })
	var destinations []kafka.TopicPartition
	for _, tp := range partitions {
		destinations = append(destinations, kafka.TopicPartition{Topic: l.routes[tp].Topic, Partition: tp.Partition})
	}
	there, err := l.destination.spans(ctx, destinations, false)
	if err != nil {
		return fmt.Errorf("%w; has the mirror created the copies?", err)
	}
	moves := make([]OffsetMove, len(partitions))
	again, skipped := make(map[kafka.TopicPartition]span), make(map[kafka.TopicPartition]span)
	for i, tp := range partitions {
		c, here, to := offsets[tp], l.spans[tp], there[destinations[i]]
		translated, known, _ := l.syncs.Translate(l.upstream(tp), l.side, c.Offset)
		if translated > to.end {
			m.Risks = append(m.Risks, fmt.Sprintf("%s on %s ends at offset %d, but the mirror has seen %d. It has lost records.", destinations[i], l.destination.alias, to.end, translated))
		}
		first, _, _ := l.syncs.Translate(l.upstream(tp), 1-l.side, to.start)
		again[tp], skipped[tp] = here.between(max(known, first), c.Offset), here.between(c.Offset, first)
		if to.start == to.end {
			delete(again, tp)
		}
		if l.side == mirror.Downstream && l.Policy.Identity {
			if err := l.findStrangers(ctx, m, tp, span{here.from(known).start, l.syncs.End(tp, mirror.Downstream)}, span{to.from(translated).start, l.syncs.End(tp, mirror.Upstream)}); err != nil {
				return err
			}
		}
		moves[i] = OffsetMove{tp.Topic, tp.Partition, c.Offset, destinations[i].Topic, to.from(translated).start, 0, c.Metadata}
	}
	twice, err := l.reader.count(ctx, again, l.committed, countLimit)
	if err != nil {
		return err
	}
	lost, err := l.reader.count(ctx, skipped, l.committed, countLimit)
	for i, tp := range partitions {
		if moves[i].ReadTwice = twice[tp].records; lost[tp].records > 0 {
			m.Risks = append(m.Risks, fmt.Sprintf("%s has not read %d of the records of %s that %s doesn't have.", g.Group, lost[tp].records, tp, l.destination.alias))
		}
	}
	g.Offsets = append(g.Offsets, moves...)
	return err
}

// findStrangers adds a risk if the unread part of a copy has more records than its original. With
// the same name on both clusters, producers easily write between the mirror's records.
func (l *leg) findStrangers(ctx context.Context, m *Move, tp kafka.TopicPartition, copied, original span) error {
	if copied.end <= copied.start || original.end < original.start || copied.end-copied.start > countLimit {
		return nil
	}
	here, err := l.reader.count(ctx, map[kafka.TopicPartition]span{tp: copied}, true, countLimit)
	if err != nil {
		return err
	}
	there, err := l.flow.reader.count(ctx, map[kafka.TopicPartition]span{tp: original}, l.ReadsCommitted(), countLimit)
	if more := here[tp].records - there[tp].records; err == nil && more > 0 {
		m.Risks = append(m.Risks, fmt.Sprintf("%d of the unread records of %s are not on %s, unless the mirror has copied them twice.", more, tp, l.Source))
	}
	return err
}

// between returns the part of a span between two offsets.
func (s span) between(start, end kafka.Offset) span {
	return span{s.from(start).start, s.from(max(start, end)).start}
}
