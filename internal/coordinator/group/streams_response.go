package group

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/streams"
	"github.com/highwater/highwater/internal/kerr"
)

// response returns the response to the heartbeat.
func (c *streamsChange) response() *kmsg.StreamsGroupHeartbeatResponse {
	s, g := c.s, c.g
	resp := c.req.ResponseKind().(*kmsg.StreamsGroupHeartbeatResponse)
	resp.MemberID, resp.MemberEpoch = c.m.id, c.m.Epoch
	resp.HeartbeatIntervalMillis = int32(s.timing(g.id, streamsHeartbeatInterval).Milliseconds())
	resp.TaskOffsetIntervalMillis = int32(max(s.setting(g.id, "streams.task.offset.interval.ms").Int, s.opts.Config().GroupStreamsMinTaskOffsetInterval().Milliseconds()))
	resp.AcceptableRecoveryLag = s.setting(g.id, "streams.acceptable.recovery.lag").Int

	changed := !slices.Equal(c.before.Assigned, c.m.Assigned)
	// A member that reports other tasks may have missed the response with the change. Kafka doesn't
	// repeat it, which leaves tasks unprocessed until the member's next change.
	if changed || c.req.MemberEpoch == epochJoins || c.reportsOtherTasks() {
		a := describeTasks(c.m.Assigned)
		resp.ActiveTasks, resp.StandbyTasks, resp.WarmupTasks = a.ActiveTasks, a.StandbyTasks, a.WarmupTasks
	}
	if c.endpointChanged() || (changed && c.m.UserEndpoint != nil) {
		g.endpointEpoch++
	}
	if g.endpointEpoch != c.req.EndpointInformationEpoch {
		resp.PartitionsByUserEndpoint = c.endpoints()
	}
	if s.groups[g.id] == g { // a new group starts again at 0 when its records are replayed
		resp.EndpointInformationEpoch = g.endpointEpoch
	}
	c.notifyProblems()
	resp.Status = c.status
	return resp
}

func (c *streamsChange) reportsOtherTasks() bool {
	has := c.req.reported()
	return has != nil && !slices.EqualFunc(has, c.m.Assigned, func(t, u streams.Task) bool { return t.TaskID == u.TaskID && t.Role == u.Role })
}

func (c *streamsChange) notifyProblems() {
	if p := c.g.plan.Problem; p != nil {
		c.status = append(c.status, *p)
	}
	if c.g.shutdownBy != "" {
		c.notify(streams.ShutdownApplication, "Streams group member %s encountered a fatal error and requested a shutdown for the entire application.", c.g.shutdownBy)
	}
	missing := slices.DeleteFunc(slices.Clone(c.s.requiredTags(c.g.id)), func(key string) bool {
		return slices.ContainsFunc(c.m.ClientTags, func(t clientTag) bool { return t.Key == key })
	})
	if len(missing) > 0 && c.req.Version >= 1 {
		c.notify(streams.MissingClientTags, "Missing required client tags for rack-aware standby assignment: [%s]. Configure them via 'client.tag.<tagKey>' in your Streams config.", strings.Join(missing, ", "))
	}
}

// endpoints returns the partitions whose state each member serves, for interactive queries.
func (c *streamsChange) endpoints() []kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpoint {
	out, members := []kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpoint{}, c.membersAfter()
	for _, id := range sortedKeys(members) {
		m := members[id]
		if m.UserEndpoint == nil {
			continue
		}
		x := kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpoint{
			UserEndpoint: kmsg.Endpoint{Host: m.UserEndpoint.Host, Port: m.UserEndpoint.Port}, ActivePartitions: c.partitionsOf(m.Assigned.IDs(streams.Active)),
		}
		for _, t := range c.partitionsOf(m.Assigned.IDs(streams.Standby, streams.Warmup)) {
			x.StandbyPartitions = append(x.StandbyPartitions, kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpointStandbyPartition(t))
		}
		out = append(out, x)
	}
	return out
}

// partitionsOf returns the partitions that tasks read. A topic may have fewer than there are tasks.
func (c *streamsChange) partitionsOf(tasks []kmsg.TaskIDs) (out []kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpointActivePartition) {
	for _, x := range tasks {
		for _, topic := range c.topology.Inputs(x.SubtopologyID) {
			if n, _ := slices.BinarySearch(x.Partitions, c.s.partitionCount(topic)); n > 0 {
				out = append(out, kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpointActivePartition{Topic: topic, Partitions: x.Partitions[:n]})
			}
		}
	}
	return out
}

func describeTasks(ts streams.Tasks) kmsg.StreamsAssignment {
	return kmsg.StreamsAssignment{ActiveTasks: ts.IDs(streams.Active), StandbyTasks: ts.IDs(streams.Standby), WarmupTasks: ts.IDs(streams.Warmup)}
}

// StreamsGroupDescribe responds with the state, the topology and the members of streams groups.
func (s *Shard) StreamsGroupDescribe(call coordinator.Call, groups []string) coordinator.Result {
	resp := kmsg.NewPtrStreamsGroupDescribeResponse()
	read := reader{s: s}
	for _, name := range groups {
		d := kmsg.NewStreamsGroupDescribeResponseGroup()
		g, err := asStreamsGroup(name, read.group(name))
		d.Group, d.ErrorCode, d.ErrorMessage = name, kerr.Code(err), kerr.Message(err)
		if err == nil {
			d.State, d.Epoch, d.AssignmentEpoch, d.AssignorName = g.state(), g.Epoch, g.targetEpoch, kmsg.StringPtr(streams.AssignorName)
			if g.topology != nil {
				d.Topology = g.topology.Describe(g.plan)
			}
			for _, id := range sortedKeys(g.members) {
				d.Members = append(d.Members, g.describeMember(g.members[id]))
			}
		}
		resp.Groups = append(resp.Groups, d)
	}
	return coordinator.AnswerAtOnce(call, resp)
}

func (g *streamsGroup) describeMember(m *streamsMember) kmsg.StreamsGroupDescribeResponseGroupMember {
	d := kmsg.StreamsGroupDescribeResponseGroupMember{
		MemberID: m.id, MemberEpoch: m.Epoch, InstanceID: m.InstanceID, RackID: m.RackID, ClientID: m.ClientID, ClientHost: m.ClientHost,
		TopologyEpoch: m.TopologyEpoch, ProcessID: m.ProcessID, TaskOffsets: g.offsets[m.id], TaskEndOffsets: g.endOffsets[m.id],
		Assignment: describeTasks(m.Assigned), TargetAssignment: describeTasks(g.target[m.id]),
	}
	if e := m.UserEndpoint; e != nil {
		d.UserEndpoint = &kmsg.StreamsGroupDescribeResponseGroupMemberUserEndpoint{Host: e.Host, Port: e.Port}
	}
	for _, t := range m.ClientTags {
		d.ClientTags = append(d.ClientTags, kmsg.StreamsGroupDescribeResponseGroupMemberClientTag{Key: t.Key, Value: t.Value})
	}
	return d
}
