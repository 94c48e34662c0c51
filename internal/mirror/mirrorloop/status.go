package mirrorloop

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/mirror"
)

// Status describes a flow by what its clusters say, whichever processes run it.
type Status struct {
	Source    string   `json:"source"`
	Target    string   `json:"target"`
	Processes []string `json:"processes"`
	// Remaining is the sum of the partitions, and Delay their maximum.
	Remaining  int64             `json:"remaining"`
	Delay      int64             `json:"delayMs"`
	Partitions []PartitionStatus `json:"partitions"`
	// Problems names what the file asks for and the flow doesn't do.
	Problems []string `json:"problems,omitempty"`
	// Stopped means that one of the problems keeps a partition from being copied.
	Stopped bool `json:"stopped,omitempty"`
	// Unreadable means that a position or a batch can't be read, so some figures are only bounds.
	Unreadable bool `json:"unreadable,omitempty"`
	// Error says why the figures are missing.
	Error string `json:"error,omitempty"`
}

// PartitionStatus describes what follows the saved position of a source partition.
type PartitionStatus struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// Remaining is the number of records. For a long way it includes markers and holes.
	Remaining int64 `json:"remaining"`
	// Delay is the age in milliseconds of the first remaining record.
	Delay int64 `json:"delayMs"`
	// Open is set if nothing can be copied until a transaction ends. Remaining counts its records.
	Open *OpenTransaction `json:"openTransaction,omitempty"`
}

// inspect returns a flow that is only asked, not run. The caller closes it.
func inspect(m *mirror.Flow) (*flow, error) { return newFlow(m, slog.New(slog.DiscardHandler)) }

// StatusOf asks the clusters of a flow.
func StatusOf(ctx context.Context, m *mirror.Flow) Status {
	s := Status{Source: m.Source, Target: m.Target, Processes: []string{}, Partitions: []PartitionStatus{}}
	f, err := inspect(m)
	if err == nil {
		defer f.close()
		err = f.fillStatus(ctx, &s)
	}
	if err != nil {
		s.Error = err.Error()
	}
	return s
}

// processes returns the hosts and ids of the group's members.
func (f *flow) processes(ctx context.Context) (hosts, ids []string, err error) {
	g, err := f.worker.describeGroup(ctx, f.Group)
	for _, m := range g.Members {
		host := strings.TrimPrefix(m.ClientHost, "/")
		if g.Protocol != protocolName && g.Protocol != "" {
			host += " (Java)"
		}
		hosts, ids = append(hosts, host), append(ids, m.MemberID)
	}
	return hosts, ids, err
}

func (f *flow) fillStatus(ctx context.Context, s *Status) error {
	hosts, ids, err := f.processes(ctx)
	if err != nil {
		return err
	}
	s.Processes = append(s.Processes, hosts...)
	if err := f.positions.catchUp(ctx, false); err != nil && !errors.Is(err, errNoTopic) {
		return err
	}
	if s.Problems, err = f.omissions(ctx); err != nil {
		return err
	}
	published, err := f.publishedProblems(ctx, ids)
	s.stop(published...)
	if err != nil {
		s.Problems = append(s.Problems, "stopped partitions are not shown: "+err.Error())
	}
	topics, _, err := f.copiedTopics(ctx)
	if err != nil {
		return err
	}
	var partitions []kafka.TopicPartition
	for name, t := range topics {
		partitions = append(partitions, t.partitions(name)...)
	}
	return f.countRemaining(ctx, s, topics, partitions)
}

func (f *flow) countRemaining(ctx context.Context, s *Status, topics map[string]topicInfo, partitions []kafka.TopicPartition) error {
	stable, err := f.source.spans(ctx, partitions, f.ReadsCommitted())
	if err != nil {
		return err
	}
	ends, err := f.source.offsets(ctx, partitions, logEnd, false)
	if err != nil {
		return err
	}
	// A transaction only holds the copy up if the last stable offset is still the same.
	stillStable, err := f.source.offsets(ctx, partitions, logEnd, f.ReadsCommitted())
	if err != nil {
		return err
	}
	ready, held := make(map[kafka.TopicPartition]span), make(map[kafka.TopicPartition]span)
	for tp, all := range stable {
		position, _, err := f.positions.of(tp)
		if err != nil {
			s.stop(err.Error())
			s.Unreadable = true
		}
		next := position.NextIn(topics[tp.Topic].id)
		ready[tp] = all.from(next)
		if ends[tp] > all.end && stillStable[tp] == all.end {
			held[tp] = span{all.end, ends[tp]}.from(next)
		}
	}
	counts, err := f.reader.count(ctx, ready, f.ReadsCommitted(), 1)
	heldCounts, heldErr := f.reader.count(ctx, held, false, 1)
	err = cmp.Or(err, heldErr)
	if errors.Is(err, mirror.ErrDamaged) { // what wasn't read is counted in offsets
		s.stop(err.Error())
		s.Unreadable, err = true, nil
	}
	open := make(map[kafka.TopicPartition]*OpenTransaction)
	for _, tp := range client.SortedPartitions(stable) {
		p := PartitionStatus{Topic: tp.Topic, Partition: tp.Partition, Remaining: counts[tp].records + heldCounts[tp].records}
		first := counts[tp].first
		if counts[tp].records == 0 && p.Remaining > 0 {
			p.Open = &OpenTransaction{Offset: stable[tp].end, ProducerID: -1}
			open[tp], first = p.Open, heldCounts[tp].first
		}
		if first.UnixMilli() > 0 {
			p.Delay = max(time.Since(first).Milliseconds(), 0)
		}
		s.Partitions, s.Remaining, s.Delay = append(s.Partitions, p), s.Remaining+p.Remaining, max(s.Delay, p.Delay)
	}
	f.source.nameTransactions(ctx, open)
	return err
}

// stop adds reasons for which partitions are not copied, unless they are known.
func (s *Status) stop(reasons ...string) {
	for _, reason := range reasons {
		s.Stopped = true
		if !slices.ContainsFunc(s.Problems, func(p string) bool { return strings.Contains(p, ": "+reason) }) {
			s.Problems = append(s.Problems, reason)
		}
	}
}

// from returns the part of a span from an offset onward.
func (s span) from(offset kafka.Offset) span { return span{min(max(s.start, offset), s.end), s.end} }

// tally is the number of records in a span, and the timestamp of the first one.
type tally struct {
	records int64
	first   time.Time
}

// count counts the records in spans. After about limit records of a span, it counts offsets.
func (c *cluster) count(ctx context.Context, spans map[kafka.TopicPartition]span, committed bool, limit int64) (map[kafka.TopicPartition]tally, error) {
	out := make(map[kafka.TopicPartition]tally)
	err := c.read(ctx, spans, committed, func(tp kafka.TopicPartition, r *kgo.Record) bool {
		t := out[tp]
		t.records++
		if t.records == 1 {
			t.first = r.Timestamp
		}
		out[tp] = t
		return t.records < limit
	})
	for tp, rest := range spans {
		out[tp] = tally{out[tp].records + rest.end - rest.start, out[tp].first}
	}
	return out, err
}
