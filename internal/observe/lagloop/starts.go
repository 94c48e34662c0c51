package lagloop

// A log's start moves by retention, DeleteRecords, the expiry of remote segments, a skipped loss,
// or the election of a replica that has deleted more. Its leader announces that to all brokers at
// once, because an overtaken consumer soon commits again, which removes the evidence. A coordinator
// that has just loaded its groups may have missed announcements, so it reviews all of them.
//
// A leader that has restarted announces the end of its old records in the same way. The reviews
// then make it examine what follows each commit, while that is still on its disk.

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/insight/lag"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/replica"
)

const (
	// roundPause lets the moves of one check of retention go out together.
	roundPause = 200 * time.Millisecond
	retryPause = 5 * time.Second
)

// WatchDirs makes the log directories report their logs' starts. Call it again now and then,
// because a failed directory may return.
func (l *Loop) WatchDirs() {
	for _, d := range l.o.Replicas.Dirs() {
		d.Settings().OnStartMoved(&l.startMoved)
	}
}

// RoleChanged must be called when a replica begins to lead. It doesn't block.
func (l *Loop) RoleChanged(r *replica.Replica) {
	switch leads, _ := r.Leads(); {
	case !leads:
	case r.Partition().Topic == kafka.ConsumerOffsetsTopic:
		l.locked(func() { l.loaded[r.Partition().Partition] = true })
		l.toReview.raise()
	case reviewBelow(r) > 0:
		l.noteStart(r.Partition())
	}
}

func reviewBelow(r *replica.Replica) kafka.Offset {
	return max(r.Log().LogStartOffset(), r.Log().Arrivals().UnexaminedEnd())
}

func (l *Loop) noteStart(tp kafka.TopicPartition) {
	l.locked(func() { l.moved[tp] = true })
	l.toAnnounce.raise()
}

func (l *Loop) announce() {
	var retry <-chan time.Time
	for l.await(l.toAnnounce, retry) {
		var moved map[kafka.TopicPartition]bool
		l.locked(func() { moved, l.moved = l.moved, map[kafka.TopicPartition]bool{} })
		retry = nil
		for some := range slices.Chunk(slices.Collect(maps.Keys(moved)), perQuestion) {
			if !l.announceStarts(some) {
				for _, tp := range some {
					l.locked(func() { l.moved[tp] = true })
				}
				retry = time.After(retryPause)
			}
		}
		l.await(nil, time.After(roundPause))
	}
}

// announceStarts returns false if a broker may not have heard it.
func (l *Loop) announceStarts(partitions []kafka.TopicPartition) bool {
	q := &lag.Question{Starts: lag.Starts{}}
	for _, tp := range partitions {
		if r, err := l.o.Replicas.Lookup(tp.Topic, tp.Partition); err == nil {
			if leads, _ := r.LeadsSince(); leads {
				q.Starts.Set(tp.Topic, tp.Partition, reviewBelow(r))
			}
		}
	}
	if len(q.Starts) == 0 || l.o.Image().Topic(kafka.ConsumerOffsetsTopic) == nil {
		return true
	}
	return !slices.ContainsFunc(l.exchange(l.ctx, l.toAll(q)), func(c call) bool { return c.err == errSilent })
}

func (l *Loop) startsAnnounced(moved lag.Starts) {
	image := l.o.Image()
	for name, partitions := range moved {
		for partition, start := range partitions {
			if t := image.Topic(name); t != nil && partition >= 0 && int(partition) < t.Len() {
				l.locked(func() { l.announced.Set(t.Name, partition, start) })
			}
		}
	}
	l.toReview.raise()
}

// review looks for losses: at once after an announcement, and otherwise after a pause.
func (l *Loop) review() {
	var later <-chan time.Time
	for {
		select {
		case <-l.ctx.Done():
			return
		case <-l.toReview:
			var moved lag.Starts
			l.locked(func() { moved, l.announced = l.announced, lag.Starts{} })
			if len(moved) > 0 {
				l.reviewGroups(l.o.Groups.Led(), anyGroup, moved)
			}
		case <-later:
			later = nil
			var loaded map[int32]bool
			var suspects map[string]bool
			l.locked(func() {
				loaded, suspects, l.loaded, l.suspects = l.loaded, l.suspects, map[int32]bool{}, map[string]bool{}
			})
			l.reviewGroups(slices.Collect(maps.Keys(loaded)), anyGroup, nil)
			if len(suspects) > 0 {
				l.reviewGroups(l.o.Groups.Led(), func(name string) bool { return suspects[name] }, nil)
			}
		}
		l.locked(func() {
			if later == nil && len(l.loaded)+len(l.suspects) > 0 {
				later = time.After(retryPause)
			}
		})
	}
}

func anyGroup(string) bool { return true }

func (l *Loop) reviewGroups(shards []int32, wanted func(string) bool, below lag.Starts) {
	groups, late := l.askShards(l.ctx, shards, wanted, below)
	unanswered := l.complete(l.ctx, groups)
	l.locked(func() {
		maps.Copy(l.loaded, late)
		maps.Copy(l.suspects, unanswered)
	})
}

// maxWarnings limits the lines of one review.
const maxWarnings = 200

// reviewLosses sets the positions' losses, and logs the new ones.
func (l *Loop) reviewLosses(groups []*lag.Facts) {
	if len(groups) == 0 {
		return
	}
	warnings, suspects := l.findLosses(groups)
	l.warn(warnings, "more groups have missed records; highwater lag lists them")
	if len(suspects) > 0 {
		l.locked(func() { maps.Copy(l.suspects, suspects) })
		l.toReview.raise()
	}
}

type warning struct {
	message string
	about   []any
}

// warn logs the first warnings, and counts the others in a line with the message more.
func (l *Loop) warn(warnings []warning, more string) {
	for _, w := range warnings[:min(len(warnings), maxWarnings)] {
		l.o.Log.Warn(w.message, w.about...)
	}
	if len(warnings) > maxWarnings {
		l.o.Log.Warn(more, "omittedLines", len(warnings)-maxWarnings)
	}
}

// findLosses returns a warning for each group with a new loss. It names the partition with the
// largest, and counts the others.
func (l *Loop) findLosses(groups []*lag.Facts) (warnings []warning, suspects map[string]bool) {
	l.lossesMu.Lock()
	defer l.lossesMu.Unlock()
	now, image := time.Now(), l.o.Image()
	l.losses.Expire(now)
	news, suspects := map[*lag.Facts][]*lag.Position{}, map[string]bool{}
	for f, p := range positions(groups) {
		if t := image.Topic(p.Topic); t != nil {
			warn, again := l.losses.Review(now, f, p, t.ID)
			if warn {
				news[f] = append(news[f], p)
			}
			if again {
				suspects[f.Name] = true
			}
		}
	}
	for f, all := range news {
		p := slices.MaxFunc(all, func(a, b *lag.Position) int { return cmp.Compare(a.Loss.Total, b.Loss.Total) })
		message, from, end := "records were deleted before the group had committed them", p.Loss.Start, p.Loss.End
		if p.Loss.Total == 0 {
			message, from, end = "offsets after the group's commit were deleted, and may have been records", p.Offset, p.Log.Start
		}
		warnings = append(warnings, warning{message, []any{"group", f.Name, "partition", p.TopicPartition.String(),
			"firstOffset", from, "lastOffset", end - 1, "otherPartitions", len(all) - 1}})
	}
	return warnings, suspects
}
