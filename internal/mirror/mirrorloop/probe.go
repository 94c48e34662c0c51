package mirrorloop

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"

	fkerr "github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/mirror"
)

// probe asks for the record at one offset of a log.
type probe struct {
	log    *logReader
	offset kafka.Offset
	// answered means that entry and err are the results of mirror.Reader.At.
	answered bool
	entry    *mirror.Entry
	err      error
}

// probeBytes limits a response to probes. It is a guess.
const probeBytes = 4 << 20

// At implements mirror.Reader.
func (l *logReader) At(offset kafka.Offset) (*mirror.Entry, error) {
	var err error
	p := l.known
	if p == nil || p.offset != offset || !p.answered {
		// A broker returns the first batch, whatever its size.
		p = &probe{log: l, offset: offset}
		err = l.sendProbes(l.ctx, []*probe{p}, 1)
	}
	if err == nil && !p.answered {
		err = fkerr.OffsetNotAvailable
	}
	if err = cmp.Or(err, p.err); err != nil {
		return nil, fmt.Errorf("read from %s: %s at offset %d: %w", l.reader.alias, l.tp, offset, err)
	}
	return p.entry, nil
}

// prefetch reads one record of many logs in few requests. A round trip for each partition would
// take minutes between regions. At fetches those that stay without an answer.
func (v *viewer) prefetch(ctx context.Context, all logs, known func(kafka.TopicPartition) mirror.KnownRecord) {
	byLeader := make(map[int32][]*probe)
	for _, tp := range client.SortedPartitions(all) {
		log, w := all[tp], known(tp)
		if l, ok := log.Reader.(*logReader); ok && w.Content != 0 && log.Start <= w.Offset && w.Offset < log.Stable {
			l.known = &probe{log: l, offset: w.Offset}
			byLeader[l.leader()] = append(byLeader[l.leader()], l.known)
		}
	}
	var wg sync.WaitGroup
	for _, probes := range byLeader {
		wg.Go(func() { v.probeLeader(ctx, probes) })
	}
	wg.Wait()
}

// prefetchBoth prefetches for the saved positions on both sides, except for some partitions.
func (f *flow) prefetchBoth(ctx context.Context, both logPairs, saved *positions, except map[kafka.TopicPartition]bool) {
	for side, v := range [2]*viewer{f.originals, f.copies} {
		v.prefetch(ctx, both.sides[side], func(tp kafka.TopicPartition) mirror.KnownRecord {
			if except[tp] {
				return mirror.KnownRecord{}
			}
			p, _, _ := saved.of(tp) // the caller reports it
			return p.Copy.LastCopied[side]
		})
	}
}

// probeLeader asks for small batches first, because a log with a backlog fills any size.
func (v *viewer) probeLeader(ctx context.Context, probes []*probe) {
	for _, size := range []int32{20 << 10, 256 << 10} { // producers fill 16 KiB by default
		for some := range slices.Chunk(probes, int(probeBytes/size)) {
			ctx, cancel := context.WithTimeout(ctx, lookTime)
			err := v.sendProbes(ctx, some, size)
			cancel()
			if err != nil {
				return // At tries again, and reports it
			}
		}
		probes = slices.DeleteFunc(probes, func(p *probe) bool { return p.answered })
	}
}

// leader returns the id of the leader, or -1.
func (l *logReader) leader() int32 {
	if int(l.tp.Partition) >= len(l.topic.leaders) {
		return -1
	}
	return l.topic.leaders[l.tp.Partition]
}

// sendProbes sends one request for probes that have the same leader, and are sorted by topic. A
// probe may stay without an answer if its batch is larger than size.
func (v *viewer) sendProbes(ctx context.Context, probes []*probe, size int32) error {
	leader := probes[0].log.leader()
	if leader < 0 {
		return fkerr.LeaderNotAvailable
	}
	req := kmsg.NewPtrFetchRequest()
	req.MaxBytes = probeBytes
	asked, names := make(map[kafka.TopicPartition]*probe), make(map[kafka.TopicID]string)
	for i, p := range probes {
		l := p.log
		if i == 0 || l.tp.Topic != probes[i-1].log.tp.Topic {
			req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: l.tp.Topic, TopicID: l.topic.id})
		}
		rt, rp := &req.Topics[len(req.Topics)-1], kmsg.NewFetchRequestTopicPartition()
		rp.Partition, rp.FetchOffset, rp.PartitionMaxBytes, rp.CurrentLeaderEpoch = l.tp.Partition, p.offset, size, l.epoch
		rt.Partitions, asked[l.tp], names[l.topic.id] = append(rt.Partitions, rp), p, l.tp.Topic
	}
	resp, err := req.RequestWith(ctx, v.reader.Broker(int(leader)))
	if err != nil {
		return err
	}
	for _, t := range resp.Topics {
		for _, fetched := range t.Partitions {
			if p := asked[kafka.TopicPartition{Topic: cmp.Or(t.Topic, names[t.TopicID]), Partition: fetched.Partition}]; p != nil {
				p.answer(fetched)
			}
		}
	}
	return refusal(resp.ErrorCode, nil)
}

// answer looks for the record in the first batch of a response.
func (p *probe) answer(fetched kmsg.FetchResponseTopicPartition) {
	const prefix = 12 // the offset and the length of a batch
	if b := fetched.RecordBatches; len(b) > prefix {
		fetched.RecordBatches = b[:min(int64(len(b)), prefix+int64(binary.BigEndian.Uint32(b[8:])))]
	}
	got, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{KeepControlRecords: true, Offset: p.offset}, &fetched, client.Decompressor, nil)
	switch p.answered, p.err = got.Err != nil || next > p.offset, got.Err; {
	case errors.Is(got.Err, fkerr.TopicAuthorizationFailed):
		p.err = fmt.Errorf("%w: %w", mirror.ErrUnreadable, got.Err)
	case got.Err != nil && (fetched.ErrorCode == 0 || fetched.ErrorCode == fkerr.CorruptMessage.Code):
		p.err = fmt.Errorf("%w: %w", mirror.ErrDamaged, got.Err)
	case len(got.Records) > 0 && got.Records[0].Offset == p.offset:
		p.entry = new(entryOf(got.Records[0]))
	}
}
