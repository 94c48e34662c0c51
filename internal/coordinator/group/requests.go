package group

import (
	"cmp"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/kerr"
)

// ListGroups responds with the groups of this shard matching the filters, in order.
func (s *Shard) ListGroups(call coordinator.Call, req *kmsg.ListGroupsRequest) coordinator.Result {
	states := map[string]bool{}
	for _, x := range req.StatesFilter {
		states[strings.TrimSpace(strings.ToLower(x))] = true
	}
	if states["not_ready"] { // Kafka's name for this state in a filter
		states["notready"] = true
	}
	types := map[string]bool{}
	for _, x := range req.TypesFilter {
		types[strings.ToLower(x)] = true
	}
	resp := kmsg.NewPtrListGroupsResponse()
	read := reader{s: s}
	for _, g := range read.groups() {
		if (len(states) > 0 && !states[strings.ToLower(g.state())]) || (len(types) > 0 && !types[g.kind()]) {
			continue
		}
		resp.Groups = append(resp.Groups, kmsg.ListGroupsResponseGroup{Group: g.name(), ProtocolType: g.protocolType(), GroupState: g.state(), GroupType: g.kind()})
	}
	return coordinator.AnswerAtOnce(call, resp)
}

// DescribeGroups responds with the state and the members of classic groups.
func (s *Shard) DescribeGroups(call coordinator.Call, groups []string, version int16) coordinator.Result {
	resp := kmsg.NewPtrDescribeGroupsResponse()
	resp.Groups = make([]kmsg.DescribeGroupsResponseGroup, len(groups))
	read := reader{s: s}
	for i, name := range groups {
		d := &resp.Groups[i]
		*d = kmsg.NewDescribeGroupsResponseGroup()
		d.Group = name
		found := read.group(name)
		g, _ := found.(*classicGroup)
		if g == nil {
			d.State = "Dead"
			if version >= 6 {
				err := groupNotFound(name)
				if found != nil {
					err = kerr.GroupIDNotFound.With("Group %s is not a classic group.", name)
				}
				d.ErrorCode, d.ErrorMessage = kerr.Code(err), kerr.Message(err)
			}
			continue
		}
		d.State, d.ProtocolType = g.state(), g.protocolOf
		if g.phase == classicStable {
			d.Protocol = *g.protocol
		}
		d.Members = make([]kmsg.DescribeGroupsResponseGroupMember, len(g.members))
		for j, m := range g.members {
			d.Members[j] = kmsg.DescribeGroupsResponseGroupMember{
				MemberID: m.id, InstanceID: m.instance, ClientID: m.client.ID, ClientHost: m.client.Host, MemberAssignment: m.assignment,
			}
			if g.phase == classicStable {
				d.Members[j].ProtocolMetadata = m.metadata(*g.protocol)
			}
		}
	}
	return coordinator.AnswerAtOnce(call, resp)
}

// DeleteGroups deletes groups without members, and their offsets. Share groups must have passed
// ClearShareGroups. failed contains the error codes of those whose state could not be deleted.
func (s *Shard) DeleteGroups(call coordinator.Call, groups []string, failed map[string]int16) coordinator.Result {
	resp := kmsg.NewPtrDeleteGroupsResponse()
	var records []coordinator.Record
	for _, name := range groups {
		var err error
		if g := s.groups[name]; g == nil {
			err = groupNotFound(name)
		} else if err = cmp.Or(g.checkDelete(), kerr.ForCode(failed[name]), checkCleared(g)); err == nil {
			topics := s.offsets.groups[name]
			for i := range topics {
				for n := range topics[i].all() {
					records = append(records, offsetTombstone(name, topics[i].name, n))
					s.count(OffsetDeleted, 1)
				}
			}
			g.cancelTimers(s)
			records = g.appendTombstones(records)
			s.opts.Note("group deleted", "group", name)
		}
		resp.Groups = append(resp.Groups, kmsg.DeleteGroupsResponseGroup{Group: name, ErrorCode: kerr.Code(err)})
	}
	// If only some of the records are written, the group has fewer offsets, and the deletion can be
	// repeated.
	return coordinator.Result{Records: records, Write: coordinator.Split{}, Replies: []coordinator.Reply{{To: call, Response: resp}}}
}
