package mirrorloop

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	fkerr "github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/mirror"
)

// logs contains partitions of one cluster.
type logs = map[kafka.TopicPartition]*mirror.Log

// viewer shows the partitions of one side of a flow to package mirror.
type viewer struct {
	admin, reader *cluster
	committed     bool

	mu        sync.Mutex
	epochEnds map[epochKey]kafka.Offset // guarded by mu
}

// epochKey names the end of a past leader epoch, which is fixed while the current one lasts.
type epochKey struct {
	kafka.TopicPartition
	id            kafka.TopicID
	past, current int32
}

// lookTime limits how long a broker that is down delays the partitions of the others.
const lookTime = 5 * time.Second

// look returns those of the partitions that answer, and an error if one that exists is missing.
// The logs can be read until ctx ends.
func (v *viewer) look(ctx context.Context, partitions []kafka.TopicPartition) (logs, error) {
	out, names := make(logs), topicsOf(partitions)
	if len(names) == 0 {
		return out, nil
	}
	before, first := v.admin.topics(ctx, names...)
	partitions = slices.DeleteFunc(slices.Clone(partitions), func(tp kafka.TopicPartition) bool {
		t := before[tp.Topic]
		first = cmp.Or(first, t.err)
		if int(tp.Partition) >= len(t.leaders) {
			return true
		}
		if t.leaders[tp.Partition] < 0 {
			first = cmp.Or(first, fmt.Errorf("%s on %s: %w", tp, v.admin.alias, fkerr.LeaderNotAvailable))
		}
		return t.leaders[tp.Partition] < 0
	})
	list := func(timestamp int64, committed bool) map[kafka.TopicPartition]listed {
		ctx, cancel := context.WithTimeout(ctx, lookTime)
		defer cancel()
		found, err := v.admin.listOffsets(ctx, partitions, timestamp, committed)
		first, partitions = cmp.Or(first, err), slices.Collect(maps.Keys(found))
		return found
	}
	starts, stable := list(logStart, false), list(logEnd, v.committed)
	ends := stable
	if v.committed {
		ends = list(logEnd, false)
	}
	after, err := v.admin.topics(ctx, names...) // ListOffsets knows no topic ids
	for tp, end := range ends {
		if t, ok := after[tp.Topic]; ok && t.id == before[tp.Topic].id {
			out[tp] = &mirror.Log{Reader: &logReader{v, ctx, tp, t, end.epoch, nil}, ID: t.id, Epoch: end.epoch,
				Start: min(starts[tp].offset, end.offset), Stable: min(stable[tp].offset, end.offset), End: end.offset}
		}
	}
	return out, cmp.Or(first, err)
}

func topicsOf(partitions []kafka.TopicPartition) (names []string) {
	for _, tp := range partitions {
		names = append(names, tp.Topic)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// lookAtCopies is like look, with the source's partitions as keys.
func (f *flow) lookAtCopies(ctx context.Context, partitions []kafka.TopicPartition) (logs, error) {
	var remote []kafka.TopicPartition
	for _, tp := range partitions {
		remote = append(remote, f.RemotePartition(tp))
	}
	found, err := f.copies.look(ctx, remote)
	out := make(logs)
	for i, tp := range partitions {
		if l := found[remote[i]]; l != nil {
			out[tp] = l
		}
	}
	return out, err
}

// logPairs has the logs of source partitions and of their copies, by mirror.Side.
type logPairs struct {
	sides [2]logs
	err   error
}

// lookAtBoth looks at source partitions and their copies.
func (f *flow) lookAtBoth(ctx context.Context, partitions []kafka.TopicPartition) logPairs {
	// In this order, the source has the original of each copied record.
	copies, copyErr := f.lookAtCopies(ctx, partitions)
	originals, err := f.originals.look(ctx, partitions)
	return logPairs{[2]logs{originals, copies}, cmp.Or(err, copyErr)}
}

var errNoPartition = errors.New("the partition doesn't exist on both clusters")

func (p logPairs) of(tp kafka.TopicPartition) (source, target *mirror.Log, err error) {
	source, target = p.sides[mirror.Upstream][tp], p.sides[mirror.Downstream][tp]
	if source == nil || target == nil {
		err = fmt.Errorf("%s: %w", tp, cmp.Or(p.err, errNoPartition))
	}
	return source, target, err
}

// markCompacted sets Log.Compacted. A topic that can't be described counts as being like its twin.
func (f *flow) markCompacted(ctx context.Context, p logPairs) {
	names := topicsOf(slices.Collect(maps.Keys(p.sides[mirror.Upstream])))
	var remotes []string
	for _, name := range names {
		remotes = append(remotes, f.Remote(name))
	}
	here, there := f.source.cleanupPolicies(ctx, names...), f.target.cleanupPolicies(ctx, remotes...)
	for tp := range p.sides[mirror.Upstream] {
		if source, target, err := p.of(tp); err == nil {
			a, b := here[tp.Topic], there[f.Remote(tp.Topic)]
			source.Compacted, target.Compacted = strings.Contains(cmp.Or(a, b), "compact"), strings.Contains(cmp.Or(b, a), "compact")
		}
	}
}

// markRetained sets Log.Retained of the copies that can be described, and have no limit in bytes.
func (f *flow) markRetained(ctx context.Context, copies logs) {
	const skew = time.Minute // between the clocks; a guess
	names := topicsOf(slices.Collect(maps.Keys(copies)))
	for i := range names {
		names[i] = f.Remote(names[i])
	}
	configs, _ := f.target.configs(ctx, names, "retention.ms", "retention.bytes") // the permission is optional
	for tp, l := range copies {
		limits := make(map[string]int64)
		for _, c := range configs[f.Remote(tp.Topic)] {
			limits[c.Name], _ = strconv.ParseInt(*cmp.Or(c.Value, new("")), 10, 64) // 0 retains nothing
		}
		switch ms := limits["retention.ms"]; {
		case limits["retention.bytes"] >= 0:
		case ms < 0:
			l.Retained = math.MinInt64
		default:
			l.Retained = time.Now().Add(skew).UnixMilli() - ms
		}
	}
}

// cleanupPolicies returns the cleanup.policy of the topics that can be described.
func (c *cluster) cleanupPolicies(ctx context.Context, topics ...string) map[string]string {
	out := make(map[string]string)
	configs, _ := c.configs(ctx, topics, "cleanup.policy") // the permission is optional
	for topic, list := range configs {
		if len(list) == 1 && list[0].Value != nil {
			out[topic] = *list[0].Value
		}
	}
	return out
}

// logReader implements mirror.Reader.
type logReader struct {
	*viewer
	ctx   context.Context
	tp    kafka.TopicPartition
	topic topicInfo
	epoch int32
	// known is set by prefetch, or nil.
	known *probe
}

// Read implements mirror.Reader.
func (l *logReader) Read(from kafka.Offset) (entries []mirror.Entry, next kafka.Offset, err error) {
	r := reader{cluster: l.reader, spans: map[kafka.TopicPartition]span{l.tp: {from, math.MaxInt64}}, committed: l.committed, epoch: l.epoch,
		decompressor: &client.FetchBudget{Share: 4 << 20},
		each: func(_ kafka.TopicPartition, r *kgo.Record) bool {
			entries = append(entries, entryOf(r))
			return true
		}}
	r.open = r.spans
	err = r.fetchAll(l.ctx, map[string]topicInfo{l.tp.Topic: l.topic})
	next = r.spans[l.tp].start
	if err == nil && next <= from {
		err = fmt.Errorf("%s has nothing at offset %d: %w", l.tp, from, fkerr.OffsetNotAvailable)
	}
	if errors.Is(err, fkerr.TopicAuthorizationFailed) {
		err = fmt.Errorf("%w: %w", mirror.ErrUnreadable, err)
	}
	if err != nil {
		return nil, from, fmt.Errorf("read from %s: %w", l.reader.alias, err)
	}
	return entries, next, nil
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// digest adds a field to a hash. Positions store the result, so it must not change. Processors
// have instructions for both checksums.
func digest(h uint64, field []byte) uint64 {
	h = (h + uint64(len(field)) + 1) * 0x9e3779b97f4a7c15
	return uint64(crc32.Update(uint32(h>>32), castagnoli, field))<<32 | uint64(crc32.Update(uint32(h), crc32.IEEETable, field))
}

func entryOf(r *kgo.Record) mirror.Entry {
	key := digest(0, r.Key)
	content := digest(key, r.Value)
	for _, h := range r.Headers {
		content = digest(digest(content, []byte(h.Key)), h.Value)
	}
	// Existing copies may have a timestamp after 2262 in its overflowed form, and must still match.
	return mirror.Entry{Offset: r.Offset, Epoch: r.LeaderEpoch, Producer: r.ProducerID, Key: key, Content: content, Size: recordSize(r),
		Timestamp: time.Unix(0, r.Timestamp.UnixNano()).UnixMilli(), LogAppendTime: r.Attrs.TimestampType() != 0, Tombstone: r.Value == nil}
}

// EpochEnd implements mirror.Reader.
func (l *logReader) EpochEnd(epoch int32) (end kafka.Offset, err error) {
	key := epochKey{l.tp, l.topic.id, epoch, l.epoch}
	if end, ok := l.recall(key); ok {
		return end, nil
	}
	if end, err = l.admin.epochEnd(l.ctx, l.tp, epoch); err == nil && epoch < l.epoch {
		l.remember(key, end)
	}
	return end, err
}

func (v *viewer) recall(key epochKey) (kafka.Offset, bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	end, ok := v.epochEnds[key]
	return end, ok
}

func (v *viewer) remember(key epochKey, end kafka.Offset) {
	const most = 1 << 17
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.epochEnds == nil || len(v.epochEnds) > most {
		v.epochEnds = make(map[epochKey]kafka.Offset)
	}
	v.epochEnds[key] = end
}

// inParallel calls f for each partition, several at a time, because each may wait for a distant
// cluster. It returns the results in the same order.
func inParallel[T any](partitions []kafka.TopicPartition, f func(kafka.TopicPartition) (T, error)) ([]T, []error) {
	const workers = 8 // each holds a response of both clusters
	results, errs := make([]T, len(partitions)), make([]error, len(partitions))
	var wg sync.WaitGroup
	for w := range min(workers, len(partitions)) {
		wg.Go(func() {
			for i := w; i < len(partitions); i += workers {
				results[i], errs[i] = f(partitions[i])
			}
		})
	}
	wg.Wait()
	return results, errs
}
