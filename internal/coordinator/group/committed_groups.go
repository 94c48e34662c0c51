package group

import (
	"maps"
	"slices"

	"github.com/highwater/highwater/internal/coordinator"
)

// logged is a group whose members are all in the log. That is every kind but classic groups, whose
// members a read sees as they are now, as in Kafka.
type logged interface {
	group
	// head returns a copy of the group that shares its maps.
	head() logged
	// saveMember returns a copy of a member and its target. The member need not exist.
	saveMember(id string) any
	// restore changes a head, so that it has its own maps with the saved members.
	restore(saved map[string]any)
}

// earlierGroup is a group before a change.
type earlierGroup struct {
	current group  // nil if the group didn't exist
	head    logged // nil for a classic group
}

type memberKey struct {
	group group
	id    string
}

// changeGroup must be called before a group is changed by a record, replaced or removed.
func (s *Shard) changeGroup(id string) {
	if s.image == nil {
		return
	}
	old := earlierGroup{current: s.groups[id]}
	if g, ok := old.current.(logged); ok {
		old.head = g.head()
	}
	s.committed.groups.Replace(id, old)
}

// setGroup adds or replaces a group, or removes it if g is nil.
func (s *Shard) setGroup(id string, g group) {
	s.changeGroup(id)
	if g == nil {
		delete(s.groups, id)
		s.watches.groupRemoved(id)
	} else {
		s.groups[id] = g
	}
}

// replayed returns the group that a record changes, after saving its head for reads. It creates the
// group if necessary, which replaces a classic group that only exists because of committed offsets.
// A tombstone of an unknown group gets a group outside the shard, so it has no effect.
func replayed[G logged](s *Shard, r *coordinator.Record, id string, create func(id string) G) G {
	s.changeGroup(id)
	g, ok := s.groups[id].(G)
	if !ok {
		g = create(id)
		if r.Value != nil {
			s.groups[id] = g
		}
	}
	return g
}

// replayedMember is like replayed, for a record that changes a member or its target.
func replayedMember[G logged](s *Shard, r *coordinator.Record, id, member string, create func(id string) G) G {
	if g, ok := s.groups[id].(logged); ok && s.image != nil {
		s.committed.members.Replace(memberKey{g, member}, g.saveMember(member))
	}
	return replayed(s, r, id, create)
}

// groupExists reports whether a read sees a group.
func (s *Shard) groupExists(id string) bool {
	if old, changed := s.committed.groups.Get(id); changed {
		return old.current != nil
	}
	return s.groups[id] != nil
}

// reader shows one request the committed groups. It must not change them.
type reader struct {
	s     *Shard
	saved map[group]map[string]any // filled when it is first needed
}

// group returns a group, or nil.
func (r *reader) group(id string) group {
	old, changed := r.s.committed.groups.Get(id)
	switch {
	case !changed:
		return r.s.groups[id]
	case old.head == nil:
		return old.current
	}
	if r.saved == nil {
		r.saved = map[group]map[string]any{}
		for k, m := range r.s.committed.members.All() {
			if r.saved[k.group] == nil {
				r.saved[k.group] = map[string]any{}
			}
			r.saved[k.group][k.id] = m
		}
	}
	g := old.head.head()
	g.restore(r.saved[old.current])
	return g
}

// groups returns all groups, in order.
func (r *reader) groups() (all []group) {
	names := slices.Collect(maps.Keys(r.s.groups)) // in any order because they are sorted below
	for name := range r.s.committed.groups.All() {
		names = append(names, name)
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if g := r.group(name); g != nil {
			all = append(all, g)
		}
	}
	return all
}

// savedMember is a member, or nil, and its target.
type savedMember[M, T any] struct {
	member *M
	target T
}

func saveMember[M, T any](m *M, target T) any {
	if m != nil {
		m = new(*m)
	}
	return savedMember[M, T]{m, target}
}

func restoreMembers[M, T any](members map[string]*M, targets map[string]T, saved map[string]any) (map[string]*M, map[string]T) {
	members, targets = maps.Clone(members), maps.Clone(targets)
	for id, x := range saved { // in any order because each member has its own entries
		x := x.(savedMember[M, T])
		members[id], targets[id] = x.member, x.target
		if x.member == nil {
			delete(members, id)
		}
	}
	return members, targets
}

func (g *consumerGroup) head() logged { return new(*g) }
func (g *shareGroup) head() logged    { return new(*g) }
func (g *streamsGroup) head() logged  { return new(*g) }

func (g *consumerGroup) saveMember(id string) any { return saveMember(g.members[id], g.target[id]) }
func (g *shareGroup) saveMember(id string) any    { return saveMember(g.members[id], g.target[id]) }
func (g *streamsGroup) saveMember(id string) any  { return saveMember(g.members[id], g.target[id]) }

func (g *consumerGroup) restore(saved map[string]any) {
	g.members, g.target = restoreMembers(g.members, g.target, saved)
}

func (g *shareGroup) restore(saved map[string]any) {
	g.members, g.target = restoreMembers(g.members, g.target, saved)
}

func (g *streamsGroup) restore(saved map[string]any) {
	g.members, g.target = restoreMembers(g.members, g.target, saved)
}
