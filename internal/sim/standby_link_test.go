package sim

// This file joins two clusters of one World to a pair. It does the work of package standbyloop.

import (
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/border"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/node/assembly"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/wire"
	"github.com/highwater/highwater/internal/standby"
	"github.com/highwater/highwater/internal/standby/standbyagent"
)

// pairLink is two clusters and the network between them.
type pairLink struct {
	director
	sides [2]*side
	cut   bool
	rough bool                            // the agents' requests may take seconds, get lost, or arrive twice
	stuck map[kafka.TopicIDPartition]bool // the source refuses to send these
	// oldSource removes border.Deletions from the responses.
	oldSource bool
}

// side is one cluster of a pair.
type side struct {
	*rig
	link     *pairLink
	state    pair.State // of the newest image
	headless bool       // the agents can't reach the controller
	racked   bool       // it requires replicas in two racks
	// changed is called when the role or the step of a switch has changed.
	changed func()
	// unclean has the partitions that have had an unclean election. The metadata forgets that when
	// a change of roles raises their epochs.
	unclean map[kafka.TopicPartition]bool
}

func newPairLink(d director, east, west *rig) *pairLink {
	l := &pairLink{director: d, stuck: map[kafka.TopicIDPartition]bool{}}
	west.c.name = "west-"
	west.c.Stats = east.c.Stats
	for i, g := range []*rig{east, west} {
		l.sides[i] = &side{rig: g, link: l, changed: func() {}}
		l.sides[i].equip()
	}
	return l
}

// equip gives an agent to each broker that starts from now on.
func (s *side) equip() {
	s.c.data.newStandby, s.c.data.watch = s.newAgent, s.observe
	s.c.data.decided = checkDecision
	s.c.data.uncleanAtPeer = func(tp kafka.TopicPartition) bool {
		peer := s.link.sides[1-slices.Index(s.link.sides[:], s)]
		return peer.unclean[tp]
	}
	s.unclean = map[kafka.TopicPartition]bool{}
}

// observe follows the committed metadata.
func (s *side) observe(old *metadata.Image) {
	was := s.state
	if pair.Text(old) != pair.Text(s.image()) {
		s.state = pair.Of(s.image())
	}
	if is := s.state; is.Role != was.Role || is.SwitchAttempt != was.SwitchAttempt || is.SwitchReady != was.SwitchReady {
		s.Log("%s is %q: term %d, switch %d, ready %v, epoch %d", s.c.id(), is.Role, is.Term, is.SwitchAttempt, is.SwitchReady, is.FirstLeaderEpoch)
		if is.Role == pair.Promoting {
			s.excuseEarlierCopies()
		}
		s.changed()
	}
	for t := range s.image().Topics() {
		for id, p := range t.Partitions() {
			if p.LastUnclean != 0 || p.Recovery == metadata.Recovering { // the second is an undelete
				s.unclean[kafka.TopicPartition{Topic: t.Name, Partition: id}] = true
			}
		}
	}
	for b := range s.image().Brokers() {
		if at := s.c.data.registeredAt[b.ID]; at > old.Provenance().Offset && was.Role != pair.None {
			// A batch may end just before this record.
			course := standby.LineageOf(at, []standby.Registration{{BrokerEpoch: b.Epoch}}, pair.MetadataCheckpoint{Offset: at - 1})
			require(course == standby.SameHistory, "the registration of broker %d looks like a fork", b.ID)
		}
	}
}

// serving counts the brokers that serve clients.
func (s *side) serving() (count int) {
	for _, n := range s.brokers {
		if n.serves() && n.broker.replicas.Serving() {
			count++
		}
	}
	return count
}

func (l *pairLink) allBrokers() []*raftNode {
	return slices.Concat(l.sides[0].brokers, l.sides[1].brokers)
}

func (n *raftNode) address() string { return n.endpoint().Host + ":9092" }

// order does once what the tool does, and returns "" if the order was accepted.
func (s *side) order(o standby.Order) string {
	o.Confirmed, o.Role, o.Term = true, s.state.Role, s.state.Term
	a, err := s.query(s.anyBroker(), standby.Query{Kind: standby.AskOrder, Order: o})
	if err != nil {
		return err.Error()
	}
	return unless(a.Plan != nil && a.Plan.Obstacles == nil && (o.Force || a.Plan.Risks == nil), fmt.Sprint(a.Plan))
}

// insist repeats an order until it is accepted. An attempt whose response is lost may have worked.
func (s *side) insist(o standby.Order) {
	s.Log("%s on %s", o.Verb, s.c.id())
	role := s.state.Role
	s.await(o.Verb, func() string {
		why := s.order(o)
		return unless(why == "" || (s.state.Role != role && s.state.Role != pair.Fenced), why)
	})
}

func (s *side) follow(source *side) {
	o := standby.Order{Verb: standby.Follow, Force: true}
	for _, n := range source.brokers {
		o.SourceAddresses = append(o.SourceAddresses, n.address())
	}
	s.await("a pair", func() string {
		why := s.order(o)
		return unless(source.state.Role == pair.Primary, why)
	})
}

// takeOver orders a switch until the cluster is the primary. It forces each one, although the
// standby may be too far behind. One that times out makes the first copy of a compacted topic begin
// again, so that copy gets time before the next order.
func (s *side) takeOver() {
	wasSwitching := false
	s.await("the switch", func() string {
		if s.state.Role == pair.Primary {
			return ""
		}
		if givenUp := wasSwitching && s.state.SwitchAttempt == 0; givenUp {
			s.sleep(20 * time.Second)
		}
		wasSwitching = s.state.SwitchAttempt != 0
		refusal := s.order(standby.Order{Verb: standby.Switch, Force: true})
		return fmt.Sprintf("%s; %+v", refusal, s.state)
	})
}

func (s *side) query(n *raftNode, q standby.Query) (*standby.Answer, error) {
	return calls.Standby.Answer(s.requestOnce(n.visitor(), calls.Standby.Request(q), 30*time.Second))
}

// problems returns the problems that highwater standby status shows.
func (s *side) problems() string {
	a, err := s.query(s.brokers[0], standby.Query{Kind: standby.AskStatus})
	must(err)
	return fmt.Sprint(a.Status.Problems)
}

// agent implements assembly.Standby and standbyagent.Network for one process.
type agent struct {
	*standbyagent.Agent
	side      *side
	b         *broker
	idle      map[*raftNode][]*client
	behind    bool      // the last fetch has brought records
	copiesAt  time.Time // until then, it fetches nothing from the source
	watchesAt time.Time // until then, it doesn't ask for the state of its peer
}

func (n *raftNode) agent() *agent { return n.broker.standby.(*agent) }

func (s *side) newAgent(b *broker) assembly.Standby {
	a := &agent{side: s, b: b, idle: map[*raftNode][]*client{}}
	a.Agent = standbyagent.New(standbyagent.Options{
		ID: b.n.id, Cluster: s.c.id(), Registered: b.lifecycle.Epoch, Network: a, Now: b.n.clock, Log: b.notes(),
		Static:   s.c.data.config().StaticMap(),
		Replicas: func() *replica.Set { return b.replicas },
		Review:   func() { b.replicas.ReviewRole(b.n.clock()) },
		NewID:    func() kafka.UUID { return s.UUID("pair") },
	})
	copiers := map[kafka.BrokerID]bool{}
	b.begin(s.forever(time.Second, a.Drive))
	b.begin(s.forever(time.Second, a.ReadClocks))
	b.begin(s.forever(time.Second, func() {
		a.flushNewCopies()
		if s.Now.After(a.watchesAt) {
			a.Watch()
		}
		for _, source := range a.Sources() {
			if !copiers[source.ID] {
				copiers[source.ID] = true
				a.copyFrom(source.ID)
			}
		}
	}))
	return a
}

// flushNewCopies does the part of package storageloop that removes earlier copies.
func (a *agent) flushNewCopies() {
	if a.b.replicas == nil {
		return
	}
	for _, dir := range a.b.onlineDirs() {
		for _, l := range inOrder(dir.PendingWork().FlushDue(a.b.n.clock())) {
			if l.EarlierCopyEnd() != 0 {
				_ = l.Flush(l.EndOffset()) // the log has failed then, which the next write notices
			}
		}
	}
}

func (a *agent) copyFrom(source kafka.BrokerID) {
	c := a.NewCopier(source, a.fetch)
	a.b.begin(a.side.forever(600*time.Millisecond, func() {
		if c.Obsolete() {
			c = a.NewCopier(source, a.fetch)
		}
		if a.side.Now.After(a.copiesAt) {
			c.Step()
		}
		// A script wants a slow copy. The logs of other runs are too long for that.
		for a.behind && !a.side.c.data.cfg.Scripted {
			a.behind = false
			c.Step()
		}
	}))
}

func (a *agent) Ask(listener, principal string, q standby.Query, done func(*standby.Answer)) {
	a.b.begin(func() { done(a.Answer(listener, principal, q)) })
}

// Point never finds the primary. The simulated clients try all brokers.
func (a *agent) Point(_ *standby.ClientRequest, done func([]byte)) { done(nil) }

func (a *agent) Each(n int, f func(int)) {
	for i := range n {
		f(i)
	}
}

func (a *agent) Broker(id kafka.BrokerID, req kmsg.Request, timeout time.Duration) (kmsg.Response, error) {
	return a.Peer(a.side.c.node(id).address(), req, timeout)
}

func (a *agent) Peer(address string, req kmsg.Request, timeout time.Duration) (resp kmsg.Response, _ error) {
	err := a.exchange(address, func(k *client) (err error) {
		resp, err = a.side.request(k, req, timeout)
		return err
	})
	return resp, err
}

func (a *agent) fetch(address string, req *wire.FetchRequest) (*wire.FetchResponse, error) {
	const version = standbyagent.FetchVersion
	req.MaxBytes = min(req.MaxBytes, a.side.c.data.cfg.PartitionBytes) // a copy takes several steps
	req.MaxWaitMs = 0
	resp, body := new(wire.FetchResponse), req.AppendTo(nil, version)
	return resp, a.exchange(address, func(k *client) (err error) {
		a.side.wait(func(wake func()) {
			q := &call{key: kmsg.Fetch.Int16(), min: version, max: version, encode: func(int16) []byte { return body }}
			q.done = func(_ int16, answer []byte, failure error) {
				err = failure
				require(err != nil || resp.Decode(answer, version, nil), "the response to Fetch is malformed")
				a.side.link.alter(resp)
				a.behind = hasRecords(resp)
				wake()
			}
			k.send(q, 5*time.Second)
		})
		return err
	})
}

func (l *pairLink) alter(resp *wire.FetchResponse) {
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if l.oldSource {
				p.Border.Deletions = border.Deletions{}
			}
			if l.stuck[kafka.TopicIDPartition{TopicID: t.ID, Partition: p.Partition}] {
				p.ErrorCode = kerr.KafkaStorageError.Code
			}
		}
	}
}

// exchange calls f with an idle connection to a broker of either cluster.
func (a *agent) exchange(address string, f func(*client) error) error {
	l, all := a.side.link, a.side.link.allBrokers()
	to := all[slices.IndexFunc(all, func(n *raftNode) bool { return n.address() == address })]
	abroad := to.c != a.b.n.c
	if !l.travel(abroad) {
		return errRefused
	}
	k := &client{n: to.c.net, from: a.b.n.id, to: to.id, listener: brokerListener, inFlight: 1, maxBackoff: 250 * time.Millisecond}
	if idle := a.idle[to]; len(idle) > 0 {
		k, a.idle[to] = idle[0], idle[1:]
	} else if abroad {
		k.from = outside
	}
	err := f(k)
	a.idle[to] = append(a.idle[to], k)
	if !l.travel(abroad) {
		return errDisconnected
	}
	return err
}

// travel reports whether a message arrives.
func (l *pairLink) travel(abroad bool) bool {
	if l.rough && l.oneIn(25) && l.strikes("slow-message") {
		l.sleep(l.upTo(3 * time.Second))
	}
	if abroad && l.cut {
		return false
	}
	lost := l.rough && l.oneIn(60) && l.strikes("lost-message")
	return !lost
}

func (a *agent) Controller(req kmsg.Request, timeout time.Duration) (kmsg.Response, error) {
	s, c := a.side, a.side.c
	if s.headless {
		return nil, errNoController
	}
	if s.link.rough && s.oneIn(10) && s.strikes("late-command") {
		s.begin(func() {
			s.sleep(s.upTo(30 * time.Second))
			if s.c == c { // a restore ends all requests
				s.decide(req)
			}
		})
	}
	if s.link.rough && s.oneIn(10) && s.strikes("torn-command") {
		return s.response(func(done func(kmsg.Response, error)) {
			s.begin(func() {
				s.tear(req)
				done(nil, errTimeout)
			})
		})
	}
	return s.response(func(done func(kmsg.Response, error)) { a.b.Ask(req, a.b.n.clock().Add(timeout), done) })
}

// tear commits only the first records of a decision, as if the controller had failed between two
// batches. A real batch is too large for that to happen in a small cluster.
func (s *side) tear(req kmsg.Request) {
	n, image := s.activeController(), s.image()
	next := image.Provenance().Offset + 1
	if n.broker.controlling.image.Provenance().Offset >= next || n.role.LogEnd != next {
		return // it has uncommitted records
	}
	o := controller.OptionsOf(s.c.data.controllerConfig())
	o.ClusterID, o.Rand = s.c.id(), s.rand
	res, _ := controller.New(o, image, n.activeIn, next, n.clock()).Handle(controller.Context{Now: n.clock()}, req)
	if !res.Atomic && len(res.Records) > 0 {
		s.tryWrite(n, res.Records[:1+s.rand.IntN(len(res.Records))])
	}
}
