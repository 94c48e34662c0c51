//go:build integration

package mirror

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// translation says that a group at upstream in the source may go on at downstream in the copy.
type translation struct {
	group, topic         string
	partition            int32
	upstream, downstream int64
}

func parseCheckpoint(r *kgo.Record) (translation, error) {
	key, value := kbin.Reader{Src: r.Key}, kbin.Reader{Src: r.Value}
	version := value.Int16()
	c := translation{group: key.String(), topic: key.String(), partition: key.Int32(), upstream: value.Int64(), downstream: value.Int64()}
	_ = value.String() // the commit's metadata
	if !key.Ok() || !value.Ok() || len(key.Src)+len(value.Src) > 0 || version != 0 {
		return c, fmt.Errorf("not a checkpoint: key %q, value %q", r.Key, r.Value)
	}
	return c, nil
}

// checkpoints returns all checkpoints of a group for the copy, oldest first.
func (l *link) checkpoints(group string) (out []translation) {
	l.t.Helper()
	for _, r := range l.copy.cluster.mustRecords(l.source.cluster.alias + ".checkpoints.internal") {
		c, err := parseCheckpoint(r)
		must.Succeed(l.t, err)
		if c.group == group && c.topic == l.copy.topic {
			out = append(out, c)
		}
	}
	return out
}

// awaitCheckpoint waits for one more checkpoint of a group.
func (l *link) awaitCheckpoint(group string) {
	l.t.Helper()
	before := len(l.checkpoints(group))
	wait.For(l.t, "a checkpoint of "+group, func() error {
		if len(l.checkpoints(group)) == before {
			return fmt.Errorf("there are still %d", before)
		}
		return nil
	})
}

type commit struct {
	partition int32
	offset    int64
	time      time.Time
}

// commits returns every offset that was ever committed for a group on this topic, oldest first.
func (s *side) commits(group string) (out []commit) {
	s.cluster.t.Helper()
	for _, r := range s.cluster.mustRecords("__consumer_offsets") {
		var key kmsg.OffsetCommitKey
		if key.ReadFrom(r.Key) != nil || key.Version > 1 || key.Group != group || key.Topic != s.topic || r.Value == nil {
			continue
		}
		var value kmsg.OffsetCommitValue
		must.Succeed(s.cluster.t, value.ReadFrom(r.Value))
		out = append(out, commit{key.Partition, value.Offset, time.UnixMilli(value.CommitTimestamp)})
	}
	return out
}

// verifyOffsets checks that no checkpoint of a group skips a record, and no offset that the mirror
// committed for it. The copy must be complete. It returns both kinds of translations, oldest first.
func (l *link) verifyOffsets(group string) (checkpoints, synced []translation) {
	l.t.Helper()
	var downstream []commit
	wait.For(l.t, "offsets of "+group+" on the target", func() error {
		downstream = l.copy.commits(group)
		if len(downstream) == 0 {
			return errors.New("there are none")
		}
		return nil
	})
	checkpoints = l.checkpoints(group)
	upstream := l.source.commits(group)
	for _, c := range checkpoints {
		if !slices.ContainsFunc(upstream, func(u commit) bool { return u.partition == c.partition && u.offset == c.upstream }) {
			l.t.Fatalf("the checkpoint %+v is for an offset that the group has never committed", c)
		}
	}
	// Both clusters use this machine's clock. The mirror can't have known a later commit.
	for _, d := range downstream {
		s := translation{group: group, topic: l.copy.topic, partition: d.partition, downstream: d.offset}
		for _, u := range upstream {
			if u.partition == d.partition && !u.time.After(d.time) {
				s.upstream = max(s.upstream, u.offset)
			}
		}
		synced = append(synced, s)
	}
	l.copy.now()
	for p, end := range l.copy.next {
		limit := limits(l.source.entries[p], l.copy.entries[p])
		for kind, translations := range map[string][]translation{"checkpoint": checkpoints, "commit on the target": synced} {
			for _, c := range translations {
				if highest := min(limit(c.upstream), end); c.partition == p && c.downstream > highest {
					l.t.Fatalf("the %s %+v skips records: it may be %d at most", kind, c, highest)
				}
			}
		}
	}
	l.t.Logf("%s: %d checkpoints and %d commits on the target skip nothing", group, len(checkpoints), len(synced))
	return checkpoints, synced
}
