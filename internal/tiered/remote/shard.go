package remote

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension/tieredmsg"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/tiered"
)

// Topic is __remote_log_metadata.
type Topic interface {
	// Read returns committed records of a partition.
	Read(ctx context.Context, partition int32, from Position) (Page, error)
	// Append commits a record, and returns its offset. The record may be written twice, and even
	// after an error.
	Append(ctx context.Context, partition int32, value []byte) (kafka.Offset, error)
}

// Position is a place in a partition of the Topic.
type Position struct {
	TopicID   kafka.TopicID
	Offset    kafka.Offset
	LastEpoch kafka.LeaderEpoch // of the record before it, or -1
}

// Page is a part of a partition of the Topic.
type Page struct {
	Values []Value
	Next   Position
	End    kafka.Offset // no record from it on was committed when the read began
	// Restart is set if the position isn't in the partition. Next is then its beginning.
	Restart bool
}

// Value is the value of a record.
type Value struct {
	Offset kafka.Offset
	Bytes  []byte
}

// shard is this broker's copy of one partition of the catalogue. Nothing keeps it current: each
// piece of work reads on before it decides.
type shard struct {
	m                *Manager
	number           int32
	inRound, inSweep atomic.Bool
	failures         int // rounds in a row that couldn't read it

	mu      sync.Mutex
	catalog tiered.Catalog
	at      Position
	loaded  bool // it has reached the end once
	syncing int  // calls of sync that are running
	views   map[kafka.TopicIDPartition]*tiered.View
	led     map[kafka.TopicIDPartition]bool // the partitions with segments that this broker led last
	// seen has the last epoch of the quorum in which a partition with segments has existed.
	seen map[kafka.TopicIDPartition]kafka.LeaderEpoch
}

func newShard(m *Manager, n int32) *shard {
	return &shard{m: m, number: n, views: map[kafka.TopicIDPartition]*tiered.View{}, led: map[kafka.TopicIDPartition]bool{}, seen: map[kafka.TopicIDPartition]kafka.LeaderEpoch{}}
}

func (s *shard) id() tiered.Partition {
	return tiered.Partition{Topic: kafka.RemoteLogMetadata, Index: s.number}
}

func (s *shard) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

// unload frees the catalogue, unless work is under way. The next sync reads it from its beginning.
// One that is running could stop at an old end, and hide records that other work has already seen.
// seen stays, because no record can bring it back.
func (s *shard) unload() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.syncing == 0 && !s.inRound.Load() && !s.inSweep.Load() {
		s.catalog, s.at, s.loaded = tiered.Catalog{}, Position{}, false
		s.views = map[kafka.TopicIDPartition]*tiered.View{}
	}
}

// sync reads all records that were committed before the call, and at least those below end.
func (s *shard) sync(ctx context.Context, end kafka.Offset) error {
	s.locked(func() { s.syncing++ })
	defer s.locked(func() { s.syncing-- })
	for first := true; ; first = false {
		var from Position
		s.locked(func() { from = s.at })
		page, err := s.m.o.Topic.Read(ctx, s.number, from)
		if first {
			end = max(end, page.End)
		}
		if err == nil && s.apply(from, &page, end) {
			return nil
		}
		if err == nil && page.Next == from {
			err = fmt.Errorf("its leader has no record at offset %d", from.Offset)
		}
		if err != nil {
			return fmt.Errorf("read %v: %w", s.id(), err)
		}
	}
}

// apply applies a page unless another call was faster, and reports whether end is reached.
func (s *shard) apply(from Position, page *Page, end kafka.Offset) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.at == from {
		s.at = page.Next
		if page.Restart {
			s.catalog, s.loaded = tiered.Catalog{}, false
			if from.Offset > 0 || s.at.Offset > 0 {
				s.m.warn("the catalogue has lost records; remote segments that they listed can't be read", s.id(), fmt.Errorf("reading it from offset %d, and not from %d", s.at.Offset, from.Offset))
			}
		}
		for _, v := range page.Values {
			if r, err := tiered.Decode(v.Bytes); err == nil {
				s.catalog.Apply(r)
			} else {
				s.m.meters.badRecords.Add(1)
				s.m.warn("skipping an invalid record of the catalogue", s.id(), fmt.Errorf("offset %d: %w", v.Offset, err))
			}
		}
	}
	s.loaded = s.loaded || s.at.Offset >= end
	return s.at.Offset >= end
}

// write gives a segment a state. It returns the catalogue's entry afterwards, which another broker
// may have changed first.
func (s *shard) write(ctx context.Context, seg tiered.Segment, state tiered.State) (now *tiered.Segment, _ error) {
	seg.State, seg.Broker, seg.EventTime = state, s.m.o.ID, s.m.o.Now().UnixMilli()
	value, err := tiered.Encode(&seg)
	if err != nil {
		return nil, err
	}
	offset, err := s.m.o.Topic.Append(ctx, s.number, value)
	if err != nil {
		return nil, fmt.Errorf("write to %v: %w", s.id(), err)
	}
	if err = s.sync(ctx, offset+1); err == nil {
		s.locked(func() {
			now = s.catalog.Segment(seg.Partition, seg.ID)
			if !s.loaded {
				err = errNotLoaded
			}
		})
	}
	return now, err
}

var errNotLoaded = kerr.ReplicaNotAvailable.With("The broker has not read %s yet.", kafka.RemoteLogMetadata)

func (s *shard) list(p tiered.Partition) (*tiered.Listing, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.loaded {
		return nil, errNotLoaded
	}
	return s.catalog.List(p), nil
}

// outlook is a log together with its remote segments.
type outlook struct {
	*tiered.View
	tiered.Marks
	id       tiered.Partition
	log      *storage.Log
	revision uint64         // the rest may be wrong once the log has another
	epochs   tiered.History // up to the log's end
	// absent has the ascending offsets above the local start for which the disk has no bytes: those
	// of a lost segment, or of an empty one that stands in for records until a repair brings them.
	absent []tiered.Span
}

// look returns what is known about a log now.
func (m *Manager) look(log *storage.Log) (*outlook, error) {
	return m.lookAt(log, log.TopicID(), log.SettledRevision())
}

// lookAt is the part of look that doesn't wait for the log's lock.
func (m *Manager) lookAt(log *storage.Log, topic kafka.TopicID, revision uint64) (*outlook, error) {
	k := &outlook{id: partitionOf(log.Partition(), topic), log: log, revision: revision}
	var damaged []tieredmsg.Range
	for _, d := range log.Damage() { // before the epochs, which a repair may correct
		damaged = append(damaged, tieredmsg.Range{First: d.First, Last: d.End - 1})
		if d.From == d.To {
			k.absent = append(k.absent, tiered.Span{From: d.First, End: d.End})
		}
	}
	k.epochs.End = log.EndOffset()
	k.epochs.Epochs = fromFile(log.Epochs())
	k.Marks = tiered.Marks{Start: log.LogStartOffset(), LocalStart: log.LocalStartOffset(), HighWatermark: log.HighWatermark()}
	s := m.shardOf(k.id)
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.loaded {
		m.Wake()
		return nil, errNotLoaded
	}
	k.View = tiered.NewViewWithDamage(s.catalog.List(k.id), k.epochs, damaged, s.views[k.id.Key()])
	s.views[k.id.Key()] = k.View
	return k, nil
}

// lookAgain is look with the newest records of the catalogue, and with all leader epochs.
func (m *Manager) lookAgain(ctx context.Context, k *outlook) (*outlook, error) {
	if err := m.shardOf(k.id).sync(ctx, 0); err != nil {
		return nil, kerr.ReplicaNotAvailable.With("%v", err)
	}
	return m.lookWhole(ctx, k.log)
}

// uploaded returns where the next upload begins.
func (k *outlook) uploaded() kafka.Offset { return k.Uploaded(k.LocalStart) }

func (k *outlook) unchanged() error {
	if k.log.Revision() != k.revision {
		return storage.ErrChanged
	}
	return nil
}

func fromFile(epochs []logfile.EpochStart) (out []tiered.Epoch) {
	for _, e := range epochs {
		out = append(out, tiered.Epoch(e))
	}
	return out
}

func toFile(epochs []tiered.Epoch) (out []logfile.EpochStart) {
	for _, e := range epochs {
		out = append(out, logfile.EpochStart(e))
	}
	return out
}
