package api

import (
	"net/netip"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/group"
	"github.com/highwater/highwater/internal/insight/activity"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// Routes returns the routes for the group coordinator's requests.
func (g *Groups) Routes() []Route {
	return []Route{
		{kmsg.OffsetCommit.Int16(), g.OffsetCommit},
		{kmsg.OffsetFetch.Int16(), g.OffsetFetch},
		{kmsg.JoinGroup.Int16(), g.JoinGroup},
		{kmsg.Heartbeat.Int16(), g.Heartbeat},
		{kmsg.LeaveGroup.Int16(), g.LeaveGroup},
		{kmsg.SyncGroup.Int16(), g.SyncGroup},
		{kmsg.DescribeGroups.Int16(), g.DescribeGroups},
		{kmsg.ListGroups.Int16(), g.ListGroups},
		{kmsg.TxnOffsetCommit.Int16(), g.TxnOffsetCommit},
		{kmsg.DeleteGroups.Int16(), g.DeleteGroups},
		{kmsg.OffsetDelete.Int16(), g.OffsetDelete},
		{kmsg.ConsumerGroupHeartbeat.Int16(), g.ConsumerGroupHeartbeat},
		{kmsg.ConsumerGroupDescribe.Int16(), g.ConsumerGroupDescribe},
		{kmsg.ShareGroupHeartbeat.Int16(), g.ShareGroupHeartbeat},
		{kmsg.ShareGroupDescribe.Int16(), g.ShareGroupDescribe},
		{kmsg.DescribeShareGroupOffsets.Int16(), g.DescribeShareGroupOffsets},
		{kmsg.AlterShareGroupOffsets.Int16(), g.AlterShareGroupOffsets},
		{kmsg.DeleteShareGroupOffsets.Int16(), g.DeleteShareGroupOffsets},
		{kmsg.StreamsGroupHeartbeat.Int16(), g.StreamsGroupHeartbeat},
		{kmsg.StreamsGroupDescribe.Int16(), g.StreamsGroupDescribe},
		{kmsg.StreamsGroupTopologyDescriptionUpdate.Int16(), g.StreamsGroupTopologyDescriptionUpdate},
	}
}

// mayGroup reports whether the client may perform an operation on a group. Members and commits
// need Read, so that also notes the group as one of the client's.
func (g *Groups) mayGroup(r *rpc.Request, op kmsg.ACLOperation, name string) bool {
	allowed := g.Broker.may(r, op, kmsg.ACLResourceTypeGroup, name)
	if allowed && op == kmsg.ACLOperationRead {
		r.Notes.Use(activity.Group, name, 0)
	}
	return allowed
}

// checkGroup returns an error if the client may not perform an operation on a group, or if the
// group name is empty.
func (g *Groups) checkGroup(r *rpc.Request, op kmsg.ACLOperation, name string) error {
	switch {
	case !g.mayGroup(r, op, name):
		return kerr.GroupAuthorizationFailed
	case name == "":
		return kerr.InvalidGroupID
	}
	return nil
}

// mayTopic reports whether the client may perform an operation on a topic.
func (g *Groups) mayTopic(r *rpc.Request, op kmsg.ACLOperation, name string) bool {
	return g.Broker.may(r, op, kmsg.ACLResourceTypeTopic, name)
}

// mayDescribeAll reports whether the client may describe each of the topics.
func (g *Groups) mayDescribeAll(r *rpc.Request, topics []string) bool {
	return !slices.ContainsFunc(topics, func(name string) bool { return !g.mayTopic(r, kmsg.ACLOperationDescribe, name) })
}

// refuse responds with an error for the whole request.
func refuse(r *rpc.Request, req kmsg.Request, err error) *rpc.Pending {
	causesOf(r).log(err)
	respond(r, schema.ErrorResponse(req, err))
	return nil
}

// ask runs op on a group's shard. answer turns the result into the response.
func (g *Groups) ask(name string, op func(s *group.Shard, now time.Time, call coordinator.Call) coordinator.Result, answer func(kmsg.Response, error) kmsg.Response) *rpc.Pending {
	var resp kmsg.Response
	p := &rpc.Pending{Finish: func(r *rpc.Request, _ bool) { respond(r, resp) }}
	g.Shards.Do(g.Shards.Partition(name), op, func(got kmsg.Response, err error) {
		resp = answer(got, err)
		p.Complete()
	})
	return p
}

// part is one shard's part of a request containing many groups.
type part struct {
	partition int32
	groups    []string
	resp      kmsg.Response
	err       error
}

// parts splits groups by shard, in order of appearance.
func (g *Groups) parts(names []string) (out []*part) {
	of := map[int32]*part{}
	for _, name := range names {
		n := g.Shards.Partition(name)
		if of[n] == nil {
			of[n] = &part{partition: n}
			out = append(out, of[n])
		}
		of[n].groups = append(of[n].groups, name)
	}
	return out
}

// askAll runs op for each part, and calls answer once all of them have completed.
func (g *Groups) askAll(parts []*part, op func(p *part, s *group.Shard, now time.Time, call coordinator.Call) coordinator.Result, answer func(r *rpc.Request)) *rpc.Pending {
	p := &rpc.Pending{Finish: func(r *rpc.Request, _ bool) { answer(r) }}
	done := afterAll(len(parts), p.Complete)
	for _, x := range parts {
		g.Shards.Do(x.partition, func(s *group.Shard, now time.Time, call coordinator.Call) coordinator.Result {
			return op(x, s, now, call)
		}, func(resp kmsg.Response, err error) {
			x.resp, x.err = resp, err
			done()
		})
	}
	return p
}

// afterAll returns a function whose nth call calls then. If n is 0, it calls then at once.
func afterAll(n int, then func()) (done func()) {
	if n == 0 {
		then()
	}
	var calls atomic.Int64
	return func() {
		if calls.Add(1) == int64(n) {
			then()
		}
	}
}

// respondLater returns a Pending for a request with several steps. finish sends resp, or an error
// for the whole request.
func respondLater(req kmsg.Request, resp kmsg.Response) (p *rpc.Pending, finish func(error)) {
	p = &rpc.Pending{Finish: func(r *rpc.Request, _ bool) { respond(r, resp) }}
	return p, func(err error) {
		if err != nil {
			resp = schema.ErrorResponse(req, err)
		}
		p.Complete()
	}
}

// describe answers a request for the descriptions of groups with resp. enabled says whether their
// protocol is enabled. add gets each shard's response, and refuse each group without one.
func (g *Groups) describe(r *rpc.Request, resp kmsg.Response, enabled bool, names []string, refuse func(name string, err error, text *string),
	ask func(*group.Shard, coordinator.Call, []string) coordinator.Result, add func(*rpc.Request, kmsg.Response)) *rpc.Pending {
	var allowed []string
	for _, name := range names {
		if !enabled {
			refuse(name, kerr.UnsupportedVersion, nil)
		} else if err := g.checkGroup(r, kmsg.ACLOperationDescribe, name); err != nil {
			refuse(name, err, nil)
		} else {
			allowed = append(allowed, name)
		}
	}
	parts := g.parts(allowed)
	return g.askAll(parts, func(p *part, s *group.Shard, _ time.Time, call coordinator.Call) coordinator.Result {
		return ask(s, call, p.groups)
	}, func(r *rpc.Request) {
		for _, p := range parts {
			if p.err == nil {
				add(r, p.resp)
				continue
			}
			var text *string
			if kmsg.Key(resp.Key()) == kmsg.ShareGroupDescribe { // as in Kafka
				text = kerr.Message(p.err)
			}
			for _, name := range p.groups {
				refuse(name, p.err, text)
			}
		}
		respond(r, resp)
	})
}

var errHiddenTopics = kerr.TopicAuthorizationFailed.With("The group has described topic(s) that the client is not authorized to describe.")

// committable looks up a commit's topic by ID or name, and checks whether the client may commit
// offsets for it. If not, it returns nil and the error to report for all of the topic's partitions.
func (g *Groups) committable(r *rpc.Request, image *metadata.Image, byID bool, id [16]byte, name string) (*metadata.Topic, error) {
	var t *metadata.Topic
	if byID {
		t = image.TopicByID(id)
		if t == nil {
			return nil, kerr.UnknownTopicID
		}
		name = t.Name
	} else {
		t = image.Topic(name)
	}
	if !g.mayTopic(r, kmsg.ACLOperationRead, name) {
		return nil, kerr.TopicAuthorizationFailed
	}
	if t == nil {
		return nil, kerr.UnknownTopicOrPartition
	}
	return t, nil
}

// keepKnown returns the partitions that exist in topic t, reusing the memory of partitions. It
// calls refuse for the others or for all of them if err isn't nil.
func keepKnown[P any](t *metadata.Topic, err error, partitions []P, id func(*P) int32, refuse func(partition int32, code int16)) []P {
	kept := partitions[:0]
	for i := range partitions {
		switch n := id(&partitions[i]); {
		case err != nil:
			refuse(n, kerr.Code(err))
		case !t.Has(n):
			refuse(n, kerr.UnknownTopicOrPartition.Code)
		default:
			kept = append(kept, partitions[i])
		}
	}
	return kept
}

// topicKey identifies a topic in a response.
type topicKey struct {
	name string
	id   [16]byte
}

// mergeTopics adds topics to the refused ones. If a topic is in both, join merges its partitions.
// Each topic is looked up only once, since a request can contain a very large number of them.
func mergeTopics[T any](refused, topics []T, key func(*T) topicKey, join func(to, from *T)) []T {
	at := make(map[topicKey]int, len(refused))
	for i := range refused {
		at[key(&refused[i])] = i
	}
	for i := range topics {
		k := key(&topics[i])
		if j, ok := at[k]; ok {
			join(&refused[j], &topics[i])
			continue
		}
		at[k] = len(refused)
		refused = append(refused, topics[i])
	}
	return refused
}

// clientOf returns the client information that a group stores.
func clientOf(r *rpc.Request) group.Client {
	return group.Client{ID: schema.Shorten(schema.Text(r.ClientID), schema.MaxString), Host: "/" + javaAddress(r.Conn.Remote.Addr())}
}

// javaAddress formats an address like Java does, with IPv6 addresses unabbreviated.
func javaAddress(a netip.Addr) string {
	a = a.Unmap()
	if !a.Is6() {
		return a.String()
	}
	var out []byte
	b := a.As16()
	for i := 0; i < 16; i += 2 {
		if i > 0 {
			out = append(out, ':')
		}
		out = strconv.AppendUint(out, uint64(b[i])<<8|uint64(b[i+1]), 16)
	}
	if a.Zone() != "" {
		out = append(append(out, '%'), a.Zone()...)
	}
	return string(out)
}

// outsiderOf returns the sender of a commit that names no generation, and zero for a member.
func outsiderOf(r *rpc.Request, generation int32) group.Client {
	if generation >= 0 {
		return group.Client{}
	}
	return clientOf(r)
}
