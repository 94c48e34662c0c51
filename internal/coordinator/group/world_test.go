package group

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/coordinatortest"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
)

// classicWorld runs a shard and sends it requests from classic members.
type classicWorld struct {
	*coordinatortest.Runner[*Shard]
	t testing.TB
}

// newClassicWorld starts a shard. Each setting has the form "key=value".
func newClassicWorld(t testing.TB, settings ...string) *classicWorld {
	t.Helper()
	file := map[string]string{
		"process.roles": "broker,controller", "node.id": "1", "log.dirs": "/x", "listeners": "PLAINTEXT://:9092,C://:9093",
		"controller.listener.names": "C", "controller.quorum.voters": "1@localhost:9093", "listener.security.protocol.map": "C:PLAINTEXT,PLAINTEXT:PLAINTEXT",
		"group.initial.rebalance.delay.ms": "0",
	}
	for _, s := range settings {
		k, v, _ := strings.Cut(s, "=")
		file[k] = v
	}
	c, err := config.NewBroker(config.NewProperties(file))
	if err != nil {
		t.Fatal(err)
	}
	ids := 0
	newID := func() (u kafka.UUID) {
		ids++
		u[14], u[15] = byte(ids>>8), byte(ids)
		return u
	}
	return &classicWorld{t: t, Runner: coordinatortest.New(t, schema.LogGroup, metadata.Empty(), func() *Shard {
		return New(Options{Config: func() *config.Broker { return c }, NewID: newID})
	})}
}

// member is a test's view of a group member.
type member struct {
	w        *classicWorld
	group    string
	client   string
	instance *string
	version  int16 // of JoinGroup
	rest     int32 // rebalance timeout in milliseconds

	id         string
	generation int32
	leads      bool
	others     []kmsg.JoinGroupResponseMember
}

func (w *classicWorld) member(group, client string) *member {
	return &member{w: w, group: group, client: client, version: 9, rest: 60_000, generation: -1}
}

func (w *classicWorld) static(group, instance string) *member {
	m := w.member(group, "c")
	m.instance = &instance
	return m
}

// send sends JoinGroup and repeats it if the first response only contains an id. Each protocol is
// "name" or "name=metadata".
func (m *member) send(protocols ...string) *coordinatortest.Call {
	m.w.t.Helper()
	c := m.sendOnce(protocols...)
	if c.Done && c.Response.(*kmsg.JoinGroupResponse).ErrorCode == kerr.MemberIDRequired.Code {
		m.id = c.Response.(*kmsg.JoinGroupResponse).MemberID
		c = m.sendOnce(protocols...)
	}
	return c
}

func (m *member) sendOnce(protocols ...string) *coordinatortest.Call {
	m.w.t.Helper()
	if len(protocols) == 0 {
		protocols = []string{"range"}
	}
	req := kmsg.NewPtrJoinGroupRequest()
	req.Version, req.Group, req.MemberID, req.InstanceID = m.version, m.group, m.id, m.instance
	req.SessionTimeoutMillis, req.RebalanceTimeoutMillis, req.ProtocolType = 10_000, m.rest, "consumer"
	for _, p := range protocols {
		name, metadata, _ := strings.Cut(p, "=")
		req.Protocols = append(req.Protocols, kmsg.JoinGroupRequestProtocol{Name: name, Metadata: []byte(metadata)})
	}
	return m.w.Do(func(s *Shard, now time.Time, call coordinator.Call) coordinator.Result {
		return s.JoinGroup(now, call, Client{m.client, "/127.0.0.1"}, req)
	})
}

// joined applies the response to JoinGroup and returns its error code.
func (m *member) joined(c *coordinatortest.Call) int16 {
	m.w.t.Helper()
	if !c.Done {
		m.w.t.Fatalf("member %s of %s waits for others", m.id, m.group)
	}
	r := c.Response.(*kmsg.JoinGroupResponse)
	if r.ErrorCode == 0 {
		m.id, m.generation, m.leads, m.others = r.MemberID, r.Generation, r.LeaderID == r.MemberID, r.Members
	}
	return r.ErrorCode
}

// sync sends SyncGroup. The leader assigns each member its own id.
func (m *member) sync() *coordinatortest.Call {
	m.w.t.Helper()
	req := kmsg.NewPtrSyncGroupRequest()
	req.Group, req.MemberID, req.InstanceID, req.Generation = m.group, m.id, m.instance, m.generation
	if m.leads {
		for _, o := range m.others {
			req.GroupAssignment = append(req.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{MemberID: o.MemberID, MemberAssignment: []byte("of " + o.MemberID)})
		}
	}
	return m.w.Do(func(s *Shard, now time.Time, call coordinator.Call) coordinator.Result {
		return s.SyncGroup(now, call, req)
	})
}

// synced returns the result of SyncGroup: an assignment or an error.
func synced(c *coordinatortest.Call) string {
	if !c.Done {
		return "waits"
	}
	r := c.Response.(*kmsg.SyncGroupResponse)
	if r.ErrorCode != 0 {
		return kerr.ForCode(r.ErrorCode).(*kerr.Error).Name
	}
	return string(r.MemberAssignment)
}

// heartbeat sends a heartbeat and returns the error code.
func (m *member) heartbeat() int16 {
	m.w.t.Helper()
	req := kmsg.NewPtrHeartbeatRequest()
	req.Group, req.MemberID, req.InstanceID, req.Generation = m.group, m.id, m.instance, m.generation
	c := m.w.Do(func(s *Shard, now time.Time, call coordinator.Call) coordinator.Result {
		return s.Heartbeat(now, call, req)
	})
	if c.Err != nil {
		return kerr.Code(c.Err)
	}
	return c.Response.(*kmsg.HeartbeatResponse).ErrorCode
}

// leave sends LeaveGroup and returns the error code.
func (m *member) leave() int16 {
	m.w.t.Helper()
	req := kmsg.NewPtrLeaveGroupRequest()
	req.Group, req.Members = m.group, []kmsg.LeaveGroupRequestMember{{MemberID: m.id, InstanceID: m.instance}}
	c := m.w.Do(func(s *Shard, now time.Time, call coordinator.Call) coordinator.Result {
		return s.LeaveGroup(now, call, req)
	})
	return c.Response.(*kmsg.LeaveGroupResponse).Members[0].ErrorCode
}

// commit commits an offset for partition 0 of topic t and returns the error code.
func (m *member) commit(offset int64) int16 {
	m.w.t.Helper()
	return m.w.commit(m.group, m.id, m.instance, m.generation, 9, offset)
}

func (w *classicWorld) commit(group, member string, instance *string, generation int32, version int16, offset int64) int16 {
	w.t.Helper()
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Version, req.Group, req.MemberID, req.InstanceID, req.Generation = version, group, member, instance, generation
	p := kmsg.NewOffsetCommitRequestTopicPartition()
	p.Offset = offset
	req.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{p}}}
	c := w.Do(func(s *Shard, now time.Time, call coordinator.Call) coordinator.Result {
		return s.OffsetCommit(now, call, req)
	})
	if c.Err != nil {
		return kerr.Code(c.Err)
	}
	return c.Response.(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode
}

// fetch returns the result of OffsetFetch for partition 0 of topic t: an offset or an error.
func (w *classicWorld) fetch(group string, stable bool) string {
	w.t.Helper()
	req := kmsg.NewOffsetFetchRequestGroup()
	req.Group, req.Topics = group, []kmsg.OffsetFetchRequestGroupTopic{{Topic: "t", Partitions: []int32{0}}}
	c := w.Do(func(s *Shard, _ time.Time, call coordinator.Call) coordinator.Result {
		return s.OffsetFetch(call, &req, stable)
	})
	p := c.Response.(*kmsg.OffsetFetchResponse).Groups[0].Topics[0].Partitions[0]
	if p.ErrorCode != 0 {
		return kerr.ForCode(p.ErrorCode).(*kerr.Error).Name
	}
	return fmt.Sprint(p.Offset)
}

// state returns a group's state as reported by ListGroups, or "".
func (w *classicWorld) state(group string) string {
	w.t.Helper()
	c := w.Do(func(s *Shard, _ time.Time, call coordinator.Call) coordinator.Result {
		return s.ListGroups(call, kmsg.NewPtrListGroupsRequest())
	})
	for _, g := range c.Response.(*kmsg.ListGroupsResponse).Groups {
		if g.Group == group {
			return g.GroupState
		}
	}
	return ""
}

// steady forms a stable group of the given members. The first one is the leader.
func steady(members ...*member) {
	t := members[0].w.t
	t.Helper()
	calls := make([]*coordinatortest.Call, len(members))
	for i, m := range members {
		calls[i] = m.send()
	}
	if len(members) > 1 {
		members[0].joined(calls[0]) // alone at first
		calls[0] = members[0].send()
	}
	for i, m := range members {
		if c := m.joined(calls[i]); c != 0 {
			t.Fatalf("member %d can't join: %d", i, c)
		}
	}
	for i, m := range members {
		calls[i] = m.sync()
	}
	for i, m := range members {
		if got := synced(calls[i]); got != "of "+m.id {
			t.Fatalf("member %s was assigned %q", m.id, got)
		}
	}
}

// dump returns the durable state of a shard, which a second shard must reach by replaying the log.
// A rebalance isn't durable, so a group is only included if its last rebalance has completed.
func dump(s *Shard) string {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(s.groups)) {
		fmt.Fprintf(&b, "group %s", name)
		if g, ok := s.groups[name].(*classicGroup); ok && (g.phase == classicStable || (g.phase == classicEmpty && g.generation > 0)) {
			fmt.Fprintf(&b, ": %v generation %d type %q leader %q topics %q %v", g.phase, g.generation, g.protocolOf, g.leader, g.topics, g.topicsKnown)
			if g.empty() {
				fmt.Fprintf(&b, " since %d", g.since)
			}
			if g.protocol != nil {
				fmt.Fprintf(&b, " protocol %q", *g.protocol)
			}
			for _, m := range g.members {
				fmt.Fprintf(&b, "\n  %s %v %v %d %d", m.id, m.instance == nil, m.client, m.rebalance, m.session)
				fmt.Fprintf(&b, " %q %q", m.metadata(*g.protocol), m.assignment)
			}
		}
		b.WriteByte('\n')
	}
	for _, name := range slices.Sorted(maps.Keys(s.offsets.groups)) {
		for _, of := range s.offsets.groups[name] {
			for n, p := range of.all() {
				fmt.Fprintf(&b, "offset %s %s-%d %+v\n", name, of.name, n, *p)
			}
		}
	}
	return b.String()
}
