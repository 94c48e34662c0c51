package api

// This file puts the hints of package hints into responses. Each library needs its own form:
//
//	library      alias                                   refresh
//	Java         none                                    FETCH_SESSION_TOPIC_ID_ERROR
//	librdkafka   in any Produce or Fetch                 NOT_LEADER_OR_FOLLOWER for one partition
//	franz-go     only with NOT_LEADER_OR_FOLLOWER and    FETCH_SESSION_TOPIC_ID_ERROR
//	             a leader epoch that is new to it

import (
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/hints"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/wire"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// Hints is the state of a broker's hints for clients. The zero value is ready to use.
type Hints struct {
	Given   [hints.Libraries][hints.Kinds]atomic.Int64
	verdict atomic.Pointer[hints.Verdict] // of the latest image
}

// verdict reads the replicas' image, which is ahead of Image while metadata is being applied. A
// replica that has its new leader epoch fences fetches at once, and those need the alias.
func (b *Broker) verdict() *hints.Verdict {
	latest := b.Hints.verdict.Load()
	image := b.Replicas().Image()
	if latest != nil && latest.Image == image {
		return latest
	}
	v := hints.VerdictOf(image, b.ID).After(latest)
	b.Hints.verdict.CompareAndSwap(latest, v)
	return v
}

// known returns nil unless the client uses a known library, in any release.
func known(r *rpc.Request) *hints.Connection {
	c, _ := r.Conn.Hints.(*hints.Connection)
	return c
}

// hinted returns nil unless the client's release and its listener get hints.
func (b *Broker) hinted(r *rpc.Request) *hints.Connection {
	if c := known(r); c != nil && c.Tested && b.Config().AllowsHintsOn(r.Conn.Listener) {
		return c
	}
	return nil
}

func (b *Broker) gave(c *hints.Connection, k hints.Kind) {
	c.Gave(k)
	b.Hints.Given[c.Library][k].Add(1)
}

// Greet is for APIVersions.Greet.
func (b *Broker) Greet(r *rpc.Request, software, version string, node kafka.BrokerID) (standsIn bool) {
	v := b.verdict()
	if c := known(r); c == nil || !c.Tested { // a later ApiVersions may have a higher version
		r.Conn.Hints = hints.NewConnection(software, version, r.Version, v)
	}
	c := b.hinted(r)
	meansAnother := node != kafka.NoBroker && node != b.ID
	if c == nil || !meansAnother || c.Library == hints.Java || !v.MayStandIn(node) {
		return false
	}
	c.StandsInFor = node
	return true
}

// aboutThisBroker has the APIs that describe or change the broker that gets them, without naming
// it. The APIs for configs name it, and their handlers compare the id.
var aboutThisBroker = []kmsg.Key{
	kmsg.ListGroups, kmsg.AlterReplicaLogDirs, kmsg.DescribeLogDirs, kmsg.DescribeProducers, kmsg.ListTransactions,
}

// Hinted returns routes that are fit for clients with hints.
func (b *Broker) Hinted(routes []Route) []Route {
	routes = slices.Clone(routes)
	for i, route := range routes {
		switch kmsg.Key(route.Key) {
		case kmsg.Produce, kmsg.Fetch: // a broker answers them for its own replicas, or names the leader
		case kmsg.InitProducerID, kmsg.ShareFetch:
			routes[i].Handle = fromNoConsumer(b.onlyAsItself(route.Handle))
		case kmsg.Metadata:
			routes[i].Handle = b.afterResend(b.afterImage(route.Handle)) // its answer replaces an old alias
		default:
			routes[i].Handle = b.onlyAsItself(route.Handle)
		}
	}
	return routes
}

// fromNoConsumer is for an API that no member of a consumer group sends.
func fromNoConsumer(handle rpc.Handler) rpc.Handler {
	return func(r *rpc.Request) *rpc.Pending {
		noteNoConsumer(r)
		return handle(r)
	}
}

func noteNoConsumer(r *rpc.Request) {
	if c := known(r); c != nil {
		c.NoteNoConsumer()
	}
}

func noteRack(r *rpc.Request, rack string) {
	if c := known(r); c != nil {
		c.NoteRack(rack)
	}
}

// onlyAsItself closes a connection on which this broker would act as another.
func (b *Broker) onlyAsItself(handle rpc.Handler) rpc.Handler {
	return func(r *rpc.Request) *rpc.Pending {
		c, key := known(r), kmsg.Key(r.Key)
		if c == nil || c.StandsInFor == kafka.NoBroker {
			return handle(r)
		}
		if slices.Contains(aboutThisBroker, key) || !b.verdict().MayStandIn(c.StandsInFor) {
			r.Response.None, r.Response.Close = true, true
			if log := r.Conn.LogCause; log != nil {
				log(r.Key, fmt.Errorf("the connection is closed, because its client takes this broker for broker %d", c.StandsInFor))
			}
			return nil
		}
		return handle(r)
	}
}

// aliases returns the silent brokers with their substitute's address, or nil if there is none.
func aliases(r *rpc.Request, v *hints.Verdict) (nodes []wire.NodeEndpoint) {
	// Most clients keep their library's default id, so the id alone wouldn't spread them.
	at, ok := v.Substitute(r.Conn.Listener, r.Conn.Remote.Addr().Unmap().String()+" "+r.ClientID)
	if !ok {
		return nil
	}
	for _, id := range v.Silent {
		nodes = append(nodes, wire.NodeEndpoint{NodeID: id, Host: at.Host, Port: int32(at.Port), Rack: v.Image.Broker(id).Rack})
	}
	return nodes
}

// withoutSilent removes the true addresses of the silent brokers, which would take an alias back.
func (b *Broker) withoutSilent(r *rpc.Request, nodes []wire.NodeEndpoint) []wire.NodeEndpoint {
	if len(nodes) == 0 {
		return nodes
	}
	if c := b.hinted(r); c == nil || c.Library == hints.Java {
		return nodes
	}
	v := b.verdict()
	return slices.DeleteFunc(nodes, func(n wire.NodeEndpoint) bool { return v.IsSilent(n.NodeID) })
}

// addAliases adds the aliases to the endpoints of a response.
func (b *Broker) addAliases(r *rpc.Request, nodes []wire.NodeEndpoint) []wire.NodeEndpoint {
	added := aliases(r, b.verdict())
	if added == nil {
		return nodes
	}
	b.gave(known(r), hints.Alias)
	return append(nodes, added...)
}

// errCarriesAlias refuses a batch only because franz-go reads endpoints with this error.
var errCarriesAlias = fmt.Errorf("hint for the client: %w", kerr.NotLeaderOrFollower)

// refuseForAlias may refuse one batch of franz-go, before the appends.
func (c *produceCall) refuseForAlias(r *rpc.Request) {
	conn := c.broker.hinted(r)
	if conn == nil || conn.Library != hints.FranzGo || c.Acks == 0 {
		return
	}
	v := c.broker.verdict()
	if !conn.Produces(r.Now, v, r.Version, c.HasTransactionalID) {
		return
	}
	for i := range c.parts {
		if p := &c.parts[i]; p.err == nil && p.hasNewEpoch(v) && p.isNextInSequence() {
			p.err = errCarriesAlias
			conn.Gave(hints.Alias) // later requests may be handled before this one is answered
			return
		}
	}
}

// hasNewEpoch reports whether this broker leads the partition, in an epoch of the current round.
func (p *producePart) hasNewEpoch(v *hints.Verdict) bool {
	tp := p.replica.Partition()
	t := v.Image.Topic(tp.Topic)
	if t == nil {
		return false
	}
	state, ok := t.Partition(tp.Partition)
	leads, epoch := p.replica.Leads()
	return ok && leads && epoch == state.LeaderEpoch && hints.GetsNewEpoch(tp.Topic, &state, v.Silent)
}

// isNextInSequence reports whether the batch follows the last one of an idempotent producer. Only
// then does a refusal keep the order, because the log refuses all later batches too. It takes any
// sequence number from a producer that it doesn't know.
func (p *producePart) isNextInSequence() bool {
	batch, _, err := record.Next(p.Records)
	if err != nil || len(batch) < record.HeaderSize || batch.Magic() != 2 {
		return false
	}
	log := p.replica.Log()
	return !log.Dir().Waits().AppendsStalled.Load() && log.Expects(batch)
}

// addAlias adds an alias to the response, if one is due.
func (c *produceCall) addAlias(r *rpc.Request) {
	b, conn := c.broker, c.broker.hinted(r)
	if conn == nil || len(c.parts) == 0 {
		return
	}
	c.NodeEndpoints = b.withoutSilent(r, c.NodeEndpoints)
	switch first := &c.parts[0]; conn.Library {
	case hints.FranzGo:
		if slices.ContainsFunc(c.parts, func(p producePart) bool { return p.err == errCarriesAlias }) {
			c.NodeEndpoints = b.addAliases(r, c.NodeEndpoints)
		}
	case hints.Librdkafka: // it reads the endpoints if its partition names a leader
		if conn.Produces(r.Now, b.verdict(), r.Version, c.HasTransactionalID) && first.err == nil {
			first.LeaderID, first.LeaderEpoch = b.currentLeader(first.topic.Name, first.topic.ID, first.Index)
			c.NodeEndpoints = b.addAliases(r, b.addEndpoint(c.NodeEndpoints, r.Conn.Listener, first.LeaderID))
		}
	}
}

// sparesEpochs reports whether a consumer may go on in an older epoch of the same leader.
func (b *Broker) sparesEpochs(r *rpc.Request) bool {
	if b.Hints == nil {
		return false
	}
	v := b.verdict()
	if !v.SparesEpochs(r.Conn.Software, r.Version) {
		return false
	}
	conn := b.hinted(r)
	return conn == nil || !conn.TakesFence(r.Now, v, r.Version)
}

// maxWait returns how long a fetch may wait for records.
func (c *fetchCall) maxWait(r *rpc.Request) time.Duration {
	asked := time.Duration(c.req.MaxWaitMs) * time.Millisecond
	if conn := c.broker.hinted(r); conn != nil {
		return conn.FetchWait(c.broker.verdict(), asked)
	}
	return asked
}

// dueHints returns the hints for a fetch. Only consumers get any.
func (c *fetchCall) dueHints(r *rpc.Request) (conn *hints.Connection, alias, refresh bool) {
	conn = c.broker.hinted(r)
	if conn != nil && c.req.ReplicaID == kafka.NoBroker {
		alias, refresh = conn.Fetches(r.Now, c.broker.verdict(), c.version)
	}
	return conn, alias, refresh
}

// refuseForRefresh may refuse a fetch as a whole, before it has read anything. Java then asks for
// metadata on this connection, because it is the only one without a request.
func (c *fetchCall) refuseForRefresh(r *rpc.Request) (refused bool) {
	conn, _, refresh := c.dueHints(r)
	if !refresh || conn.Library == hints.Librdkafka {
		return false
	}
	c.broker.gave(conn, hints.Refresh)
	c.resp.Fail(kerr.FetchSessionTopicIDError.Code)
	c.count(r)
	c.resp.AppendTo(&r.Response, r.Version)
	c.put()
	return true
}

// hintPartitions changes the partitions of a response so that they carry the hints that are due. It
// reports whether the aliases belong into the response.
func (c *fetchCall) hintPartitions(r *rpc.Request) (withAliases bool) {
	conn, alias, refresh := c.dueHints(r)
	switch {
	case !alias && !refresh:
		return false
	case conn.Library == hints.FranzGo:
		return alias && c.turnFencesIntoMoves()
	case conn.Library != hints.Librdkafka:
		return false
	}
	t, q := c.firstReadable()
	switch {
	case q == nil:
	case alias:
		q.LeaderID, q.LeaderEpoch = c.broker.currentLeader(t.Name, t.ID, q.Partition)
		return true
	default:
		c.broker.gave(conn, hints.Refresh)
		if q.Source != nil {
			q.Source.Release()
		}
		q.Source, q.ErrorCode, q.PreferredReadReplica = nil, kerr.NotLeaderOrFollower.Code, kafka.NoBroker
	}
	return false
}

// firstReadable returns the first partition of the response that has no error, or only an old
// leader epoch.
func (c *fetchCall) firstReadable() (*wire.FetchTopicResponse, *wire.FetchPartitionResponse) {
	for i := range c.resp.Topics {
		t := &c.resp.Topics[i]
		for j := range t.Partitions {
			if q := &t.Partitions[j]; q.ErrorCode == 0 || q.ErrorCode == kerr.FencedLeaderEpoch.Code {
				return t, q
			}
		}
	}
	return nil, nil
}

// turnFencesIntoMoves replaces FENCED_LEADER_EPOCH, for which franz-go would ask any broker for
// metadata, even the silent one. It reports whether there was such an error.
func (c *fetchCall) turnFencesIntoMoves() (turned bool) {
	for i := range c.resp.Topics {
		for j := range c.resp.Topics[i].Partitions {
			if q := &c.resp.Topics[i].Partitions[j]; q.ErrorCode == kerr.FencedLeaderEpoch.Code {
				q.ErrorCode, turned = kerr.NotLeaderOrFollower.Code, true
			}
		}
	}
	return turned
}

// imageWait is the longest delay of a request in afterImage. It is a guess.
const imageWait = 500 * time.Millisecond

// afterImage delays a request while this broker applies metadata. A client asks only once after a
// hint, so it must not get the old leaders.
func (b *Broker) afterImage(handle rpc.Handler) rpc.Handler {
	return func(r *rpc.Request) *rpc.Pending {
		if b.hinted(r) == nil || b.AfterMetadata == nil {
			return handle(r)
		}
		v := b.verdict()
		applying := v.Image.Provenance().Offset > b.Image().Provenance().Offset
		if !v.On || !applying {
			return handle(r)
		}
		p := handleLater(r, imageWait, handle)
		b.AfterMetadata(p.Complete)
		return p
	}
}

// afterResend delays a Metadata request while the client uses its alias.
func (b *Broker) afterResend(handle rpc.Handler) rpc.Handler {
	return func(r *rpc.Request) *rpc.Pending {
		if conn := b.hinted(r); conn != nil {
			if wait := conn.MetadataWait(r.Now, b.verdict()); wait > 0 {
				return handleLater(r, wait, handle)
			}
		}
		return handle(r)
	}
}

// handleLater returns a Pending that handles the request when it is completed, or after wait.
func handleLater(r *rpc.Request, wait time.Duration, handle rpc.Handler) *rpc.Pending {
	body := slices.Clone(r.Body)
	return &rpc.Pending{Deadline: r.Now.Add(wait), Resume: func(r *rpc.Request, _ bool) *rpc.Pending {
		r.Body = body
		return handle(r)
	}}
}

// listed returns the brokers of a Metadata response: those in alive, and those whose racks the
// client needs. Racks only matter together with topics, so an admin client's list has no more.
func (b *Broker) listed(r *rpc.Request, req *kmsg.MetadataRequest, image *metadata.Image, alive []*metadata.Broker) []*metadata.Broker {
	c := known(r)
	if noTopics := req.Topics != nil && len(req.Topics) == 0; c == nil || noTopics {
		return alive
	}
	v, listed := b.verdict(), make([]*metadata.Broker, 0, len(alive))
	for n := range image.Brokers() { // alive has the same order
		if len(alive) > 0 && alive[0].ID == n.ID {
			listed, alive = append(listed, n), alive[1:]
		} else if c.NeedsRackOf(n, v) {
			listed = append(listed, n)
		}
	}
	return listed
}

// omitSilent may remove the silent brokers from a Metadata response.
func (b *Broker) omitSilent(r *rpc.Request, req *kmsg.MetadataRequest, resp *kmsg.MetadataResponse) {
	conn := b.hinted(r)
	if conn == nil {
		return
	}
	v := b.verdict()
	if !conn.AsksMetadata(r.Now, v, len(req.Topics) > 0) {
		return
	}
	for _, alias := range aliases(r, v) { // there are none if no survivor has this listener
		id := int32(alias.NodeID)
		resp.Brokers = slices.DeleteFunc(resp.Brokers, func(n kmsg.MetadataResponseBroker) bool { return n.NodeID == id })
		if resp.ControllerID == id {
			resp.ControllerID = int32(b.ID)
		}
	}
}
