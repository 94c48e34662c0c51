package mirrorloop

import (
	"cmp"
	"context"
	"net"
	"slices"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/mirror"
)

// disconnects counts the connections of a client that have ended. That may be all that a client
// sees when its cluster is restored from a backup.
type disconnects struct{ atomic.Int64 }

// OnBrokerDisconnect implements kgo.HookBrokerDisconnect.
func (d *disconnects) OnBrokerDisconnect(kgo.BrokerMetadata, net.Conn) { d.Add(1) }

// reconnected reports whether a connection to one side has ended since the partition's last call.
func (s *session) reconnected(p *partition, side mirror.Side) bool {
	before := p.seen[side]
	p.seen[side] = [2]*cluster{s.consumer, s.producer}[side].disconnects.Load()
	return p.seen[side] != before
}

// sameSource reports whether chunks are known to come from the logs that were copied so far.
func (s *session) sameSource(ctx context.Context, chunks []*chunk) bool {
	var partitions []kafka.TopicPartition
	for _, c := range chunks {
		if s.reconnected(c.partition, mirror.Upstream) {
			partitions = append(partitions, c.TopicPartition)
		}
	}
	if partitions == nil {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, s.AdminTimeout)
	defer cancel()
	sources, _ := s.originals.look(ctx, partitions) // the next session reports it
	if len(sources) < len(partitions) {
		return false
	}
	s.originals.prefetch(ctx, sources, s.lastCopied(mirror.Upstream))
	restored, errs := inParallel(partitions, func(tp kafka.TopicPartition) (bool, error) {
		return s.partitions[tp].SourceRestored(sources[tp])
	})
	var suspects []kafka.TopicPartition
	for i, tp := range partitions {
		if restored[i] {
			suspects = append(suspects, tp)
		}
	}
	return cmp.Or(errs...) == nil && (suspects == nil || s.matchCopies(ctx, suspects))
}

// matchCopies reports whether the records of source partitions agree with their copies.
func (s *session) matchCopies(ctx context.Context, partitions []kafka.TopicPartition) bool {
	both := s.lookAtBoth(ctx, partitions)
	s.markCompacted(ctx, both)
	diverges, errs := inParallel(partitions, func(tp kafka.TopicPartition) (bool, error) {
		source, target, err := both.of(tp)
		if err != nil {
			return false, err
		}
		return s.partitions[tp].SourceDiverges(source, target)
	})
	return cmp.Or(errs...) == nil && !slices.Contains(diverges, true) // the next session says why
}

func (s *session) lastCopied(side mirror.Side) func(kafka.TopicPartition) mirror.KnownRecord {
	return func(tp kafka.TopicPartition) mirror.KnownRecord { return s.partitions[tp].Copy.LastCopied[side] }
}
