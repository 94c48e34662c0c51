//go:build integration

package year

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/wait"
)

// The topics that stay.
const (
	orders    = "orders" // has the default retention, and may be tiered
	compacted = "compacted"
	archive   = "archive" // keeps its records for ever
)

type partition struct {
	topic  string
	number int32
}

var partitions = []partition{{orders, 0}, {orders, 1}, {orders, 2}, {compacted, 0}, {archive, 0}}

// ledger has the records that were acknowledged and committed.
type ledger struct {
	entries map[partition][]entry // by offset
	newest  map[uint32]int64      // the last offset of each key in the compacted topic
}

// entry has only checksums. Go packs small objects together, so a record's bytes would keep the
// nodes' garbage alive, and their heap would seem to grow.
type entry struct {
	offset     int64
	key, value uint32
	tombstone  bool
	written    time.Time
}

func newLedger() *ledger { return &ledger{map[partition][]entry{}, map[uint32]int64{}} }

// add must get each partition's records in their order.
func (l *ledger) add(records ...*kgo.Record) {
	for _, r := range records {
		p := partition{r.Topic, r.Partition}
		l.entries[p] = append(l.entries[p], entry{r.Offset, crc32.ChecksumIEEE(r.Key), crc32.ChecksumIEEE(r.Value), r.Value == nil, r.Timestamp})
		if r.Topic == compacted {
			l.newest[crc32.ChecksumIEEE(r.Key)] = r.Offset
		}
	}
}

func (l *ledger) from(p partition, offset int64) []entry {
	i, _ := slices.BinarySearchFunc(l.entries[p], offset, func(e entry, offset int64) int { return cmp.Compare(e.offset, offset) })
	return l.entries[p][i:]
}

func (l *ledger) mayBeGone(topic string, e entry) bool {
	switch topic {
	case orders:
		return time.Since(e.written) >= week
	case compacted:
		replaced := e.offset < l.newest[e.key]
		expiredTombstone := e.tombstone && time.Since(e.written) >= day
		return replaced || expiredTombstone
	}
	return false
}

// mustBeGone allows a week until the segment is closed, a week of retention or until a tombstone's
// second compaction, and some days because only a write closes a segment.
func (l *ledger) mustBeGone(topic string, e entry) bool {
	return l.mayBeGone(topic, e) && time.Since(e.written) > 2*week+4*day
}

// reader is a consumer that must get the ledger's records: in order, once, and no others.
type reader struct {
	*kgo.Client
	ledger *ledger
	next   map[partition]int64
}

// newReader takes a cluster's method connect or resident.
func newReader(l *ledger, connect func(...kgo.Opt) *kgo.Client, options ...kgo.Opt) *reader {
	options = append(options, kgo.ConsumeTopics(orders, compacted, archive), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	return &reader{connect(options...), l, map[partition]int64{}}
}

// catchUp reads to the end of the ledger.
func (r *reader) catchUp(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), wait.Patience)
	defer cancel()
	for _, p := range partitions {
		for len(r.ledger.from(p, r.next[p])) > 0 {
			fetches := r.PollFetches(ctx)
			if err := fetches.Err(); err != nil {
				must(t, fmt.Errorf("wait for offset %d of %v: %w", r.next[p], p, err))
			}
			for _, record := range fetches.Records() {
				if err := r.check(record); err != nil {
					must(t, fmt.Errorf("offset %d of %s-%d, with the value %q: %w", record.Offset, record.Topic, record.Partition, record.Value, err))
				}
			}
		}
	}
}

func (r *reader) check(got *kgo.Record) error {
	p := partition{got.Topic, got.Partition}
	rest := r.ledger.from(p, r.next[p])
	for ; len(rest) > 0 && rest[0].offset < got.Offset; rest = rest[1:] {
		if !r.ledger.mayBeGone(p.topic, rest[0]) {
			return fmt.Errorf("offset %d is missing before it", rest[0].offset)
		}
	}
	switch {
	case len(rest) == 0 || rest[0].offset != got.Offset:
		return fmt.Errorf("it is repeated, or was never committed; the reader was at offset %d", r.next[p])
	case crc32.ChecksumIEEE(got.Key) != rest[0].key || crc32.ChecksumIEEE(got.Value) != rest[0].value:
		return errors.New("it was written with another key or value")
	case r.ledger.mustBeGone(p.topic, rest[0]):
		return fmt.Errorf("it is still there after %d days", time.Since(rest[0].written)/day)
	}
	r.next[p] = got.Offset + 1
	return nil
}

// audit reads all that a cluster has.
func (l *ledger) audit(c *cluster) {
	c.t.Helper()
	r := newReader(l, c.connect)
	defer r.Close()
	r.catchUp(c.t)
}
