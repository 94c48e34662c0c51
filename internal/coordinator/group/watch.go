package group

// This file observes the members for the log and for package lag. No decision depends on it.

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/insight/lag"
	"github.com/highwater/highwater/internal/schema"
)

const (
	// maxText is the length to which Java's client truncates a reason.
	maxText   = 255
	maxEvents = 16
	// maxNamed limits the number of member ids in a log line.
	maxNamed = 10
	// watchTime is how long an unchanged watch is kept. It exceeds every period in package lag.
	watchTime = time.Hour
	// maxWatches limits the watches of a shard. Further groups are judged by their commits alone.
	maxWatches = 2000
	// These limit the log lines of a minute. A group of 100 members can start within them.
	linesPerGroup, linesPerShard = 400, 1200
)

// watches has what the groups of a shard have done lately.
type watches struct {
	since   time.Time
	byGroup map[string]*watch
	lines   lineBudget
}

type watch struct {
	changed  time.Time
	events   []lag.Event
	commits  lag.CommitTimes
	outsider *lag.Client
	alone    time.Time // since when outsider has made all commits
	revoking time.Time // when a member was last asked to give up partitions
	lines    lineBudget
	omitted  int // lines since the last one that was logged
}

type lineBudget struct {
	minute int64
	used   int
}

func (b *lineBudget) take(now time.Time, limit int) bool {
	if minute := now.Unix() / 60; minute != b.minute {
		*b = lineBudget{minute: minute}
	}
	b.used++
	return b.used <= limit
}

// of returns a group's watch for a change.
func (ws *watches) of(now time.Time, group string) *watch {
	w := ws.byGroup[group]
	if w == nil {
		w = new(watch)
		if len(ws.byGroup) < maxWatches {
			ws.byGroup[strings.Clone(group)] = w
		}
	}
	w.changed = now
	return w
}

// groupRemoved keeps only the events. A group without offsets expires whenever it is empty, so
// they are the only sign of an application that keeps failing before its first commit.
func (ws *watches) groupRemoved(group string) {
	w := ws.byGroup[group]
	if w == nil || len(w.events) == 0 {
		delete(ws.byGroup, group)
		return
	}
	*w = watch{changed: w.changed, events: w.events}
}

func (ws *watches) expire(now time.Time) {
	maps.DeleteFunc(ws.byGroup, func(_ string, w *watch) bool { return now.Sub(w.changed) > watchTime })
}

// note logs a line about a group, at a limited rate. It shortens texts, and leaves out empty ones.
func (s *Shard) note(now time.Time, group, msg string, args ...any) {
	w := s.watches.of(now, group)
	if !w.lines.take(now, linesPerGroup) || !s.watches.lines.take(now, linesPerShard) {
		w.omitted++
		return
	}
	about := []any{"group", short(group)}
	for pair := range slices.Chunk(args, 2) {
		if text, ok := pair[1].(string); !ok {
			about = append(about, pair...)
		} else if text != "" {
			about = append(about, pair[0], short(text))
		}
	}
	if w.omitted > 0 {
		about, w.omitted = append(about, "omittedLines", w.omitted), 0
	}
	s.opts.Note(msg, about...)
}

func short(text string) string { return strings.Clone(schema.Shorten(text, maxText)) }

// identity describes a member of any type of group.
type identity struct {
	member   string
	instance *string
	Client
}

func (m *classicMember) identity() identity { return identity{m.id, m.instance, m.client} }

func (m *consumerMember) identity() identity {
	return identity{m.id, m.InstanceID, Client{m.ClientID, m.ClientHost}}
}

func (m *streamsMember) identity() identity {
	return identity{m.id, m.InstanceID, Client{m.ClientID, m.ClientHost}}
}

func (m *shareMember) identity(id string) identity {
	return identity{id, nil, Client{m.ClientID, m.ClientHost}}
}

func (i identity) client() *lag.Client {
	return &lag.Client{ID: short(i.ID), Host: strings.TrimPrefix(i.Host, "/"), MemberID: short(i.member)}
}

// memberEvent is something that a member does or suffers.
type memberEvent struct {
	kind    lag.EventKind
	message string
}

var (
	memberJoined   = memberEvent{lag.Joined, "member has joined the group"}
	memberRejoined = memberEvent{lag.Rejoined, "member has joined the group again"}
	memberLeft     = memberEvent{lag.Left, "member has left the group"}
	memberAway     = memberEvent{lag.Left, "static member has left the group temporarily"}
	memberReplaced = memberEvent{lag.Left, "static member was replaced"}

	classicExpired   = memberEvent{lag.Left, "member's session expired"}
	classicNotJoined = memberEvent{lag.Left, "member removed because it did not join in time"}
	classicNotSynced = memberEvent{lag.Left, "member removed because it did not send SyncGroup in time"}
	consumerRemoved  = memberEvent{lag.Left, "member removed from the consumer group"}
	shareRemoved     = memberEvent{lag.Left, "member removed from the share group"}
	streamsRemoved   = memberEvent{lag.Left, "member removed from the streams group"}
)

// Reasons for a removal.
const (
	sessionExpired = "the member's session expired"
	hasLeft        = "the member has left"
)

// noteMember logs an event, and keeps it as evidence of rebalances.
func (s *Shard) noteMember(now time.Time, g group, e memberEvent, who identity, reason string, more ...any) {
	w, c := s.watches.of(now, g.name()), who.client()
	if len(w.events) == maxEvents {
		w.events = slices.Delete(w.events, 0, 1)
	}
	w.events = append(w.events, lag.Event{At: now, Kind: e.kind, Client: *c, Reason: short(reason)})
	about := []any{"member", c.MemberID, "reason", reason, "type", g.kind(), "instance", deref(who.instance), "clientId", c.ID, "host", c.Host}
	s.note(now, g.name(), e.message, append(about, more...)...)
}

func (s *Shard) noteReplaced(now time.Time, g group, old identity, by string) {
	s.noteMember(now, g, memberReplaced, old, "another member has joined with its instance id", "newMember", by)
}

// noteRefusal logs why an existing group refuses a member, and returns err.
func (s *Shard) noteRefusal(now time.Time, group, member string, err error) error {
	if s.groups[group] != nil {
		s.note(now, group, "refused a member", "member", member, "error", err.Error())
	}
	return err
}

// noteMember logs what an accepted request has done to its member.
func (c *consumerChange) noteMember(joins bool, reason string) {
	if c.left != nil {
		c.s.noteReplaced(c.now, c.g, c.left.identity(), c.m.id)
	}
	if !joins && !c.changed {
		return
	}
	subscription := []any{"topics", topicList(c.m.SubscribedTopicNames), "regex", c.m.regex()}
	if joins {
		c.s.noteMember(c.now, c.g, memberJoined, c.m.identity(), reason, subscription...)
	} else {
		c.s.note(c.now, c.g.id, "member has changed its subscription", append(subscription, "member", c.m.id, "reason", reason)...)
	}
}

func topicList(names []string) string { return strings.Join(names[:min(len(names), maxText)], ",") }

// WatchCommit observes the result of OffsetCommit or TxnOffsetCommit, and returns it. outsider is
// the sender if that may be a consumer without a membership, and zero otherwise.
func (s *Shard) WatchCommit(now time.Time, group string, outsider Client, result coordinator.Result) coordinator.Result {
	if len(result.Records) == 0 {
		return result
	}
	w := s.watches.of(now, group)
	if outsider == (Client{}) {
		w.outsider = nil
	} else {
		if w.outsider == nil {
			w.commits = lag.CommitTimes{} // that of the members
		}
		if c := (identity{Client: outsider}).client(); w.outsider == nil || *c != *w.outsider {
			w.outsider, w.alone = c, now
		}
	}
	w.commits.Committed(now)
	return result
}
