package controller

import (
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/liveness"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
)

// errDuplicate is Kafka's response to a second process with the same broker ID.
var errDuplicate = kerr.DuplicateBrokerRegistration.With("Another broker is registered with that broker id. If the broker was recently " +
	"restarted this should self-resolve once the heartbeat manager expires the broker's session.")

// BrokerRegistration handles API 62, versions 0 to 4. It registers a broker process and assigns its
// broker epoch.
//
// As in Kafka, a new process is rejected until the session of the old one has ended. Restarted
// brokers are an exception: see supersedes and restarted.
func (c *Controller) BrokerRegistration(x Context, req *kmsg.BrokerRegistrationRequest) Result {
	resp := req.ResponseKind().(*kmsg.BrokerRegistrationResponse)
	records, epoch, err := c.registerBroker(&x, req)
	if err != nil {
		return Result{Response: schema.ErrorResponse(req, err)}
	}
	resp.BrokerEpoch = epoch
	return Result{Records: records, Response: resp}
}

func (c *Controller) registerBroker(x *Context, req *kmsg.BrokerRegistrationRequest) ([]Record, int64, error) {
	if req.ClusterID != c.opt.ClusterID {
		return nil, 0, kerr.InconsistentClusterID.With("Expected cluster ID %s, but got cluster ID %s", c.opt.ClusterID, req.ClusterID)
	}
	if req.BrokerID < 0 {
		return nil, 0, errNegativeID // records use negative ids for "no leader" and "no change"
	}
	img := c.Image()
	facts := img.MetadataVersion().Facts()
	id := kafka.BrokerID(req.BrokerID)
	old := img.Broker(id)
	same := old != nil && old.Incarnation == kafka.UUID(req.IncarnationID)
	if old != nil && !same && c.hasSession(old, x) && !c.supersedes(old, req) && !c.restarted(old, req, x.Now) {
		return nil, 0, errDuplicate
	}
	if err := c.Migration.checkMode(req); err != nil {
		return nil, 0, err
	}
	var dirs []kafka.DirectoryID
	if facts.DirectoryAssignmentSupported {
		var err error
		if dirs, err = c.checkLogDirs(id, req.LogDirs); err != nil {
			return nil, 0, err
		}
	}
	r := schema.NewRegisterBrokerRecord()
	r.BrokerID, r.IncarnationID, r.Rack, r.LogDirs = req.BrokerID, req.IncarnationID, req.Rack, dirs
	r.IsMigratingZkBroker = req.IsMigratingZkBroker
	for _, l := range req.Listeners {
		if err := checkListener(l.Name, l.SecurityProtocol); err != nil {
			return nil, 0, err
		}
		r.EndPoints = append(r.EndPoints, schema.RegisterBrokerRecordBrokerEndpoint{Name: l.Name, Host: l.Host, Port: l.Port, SecurityProtocol: l.SecurityProtocol})
	}
	sawVersion := false
	for _, f := range req.Features {
		sawVersion = sawVersion || f.Name == metadata.MetadataVersionFeature
		if err := c.checkFeature(f.Name, f.MinSupportedVersion, f.MaxSupportedVersion); err != nil {
			return nil, 0, err
		}
		r.Features = append(r.Features, schema.RegisterBrokerRecordBrokerFeature{Name: f.Name, MinSupportedVersion: f.MinSupportedVersion, MaxSupportedVersion: f.MaxSupportedVersion})
	}
	if !sawVersion {
		return nil, 0, kerr.InvalidRegistration.With("Request features do not contain 'metadata.version'")
	}
	levels := maps.Collect(img.Features())
	levels[metadata.KRaftVersionFeature] = c.kraftVersion()
	for _, name := range slices.Sorted(maps.Keys(levels)) {
		if levels[name] != 0 && !slices.ContainsFunc(req.Features, func(f kmsg.BrokerRegistrationRequestFeature) bool { return f.Name == name }) {
			if err := c.checkFeature(name, 0, 0); err != nil {
				return nil, 0, err
			}
		}
	}
	var records []Record
	if same {
		r.Fenced, r.InControlledShutdown, r.BrokerEpoch = old.Fenced, old.ShuttingDown, int64(old.Epoch)
		records = c.directoriesRevived(records, old, dirs)
	} else {
		records = c.afterRestart(records, req, old, dirs)
		r.BrokerEpoch = c.next
	}
	records = c.beforeNewRack(records, id, req.Rack)
	if !same {
		r.BrokerEpoch += c.pairing.epochShift(records)
	}
	return c.noteNewCluster(append(records, c.version(r)), req), r.BrokerEpoch, nil
}

// maxLogDirs keeps the searches in a broker's directories short. No machine has so many disks.
const maxLogDirs = 2000

var errNegativeID = kerr.InvalidRegistration.With("A node's id cannot be negative.")

// checkListener refuses a listener whose record Kafka could not load.
func checkListener(name string, securityProtocol int16) error {
	const saslSSL = 3 // the last of the four protocols
	switch {
	case name == "":
		return kerr.InvalidRegistration.With("Listeners must be named.")
	case securityProtocol < 0 || securityProtocol > saslSSL:
		return kerr.InvalidRegistration.With("Unknown security protocol %d in listener %s.", securityProtocol, name)
	}
	return nil
}

// hasSession reports whether the broker has sent a heartbeat within the session timeout. The broker
// may be fenced.
func (c *Controller) hasSession(b *metadata.Broker, x *Context) bool {
	p := c.heart.get(b.ID)
	return p != nil && p.session && !x.Now.After(p.last.Add(c.opt.SessionTimeout))
}

// supersedes reports whether a new process may replace one with an active session. The new process
// must have one of the old one's log directories. But since that may be a copy on another host,
// there must also be evidence that the old process has exited: either the new process is the
// controller's own, which holds the lock on that directory, or the old process's connections were
// closed and no heartbeat arrived after that. Before metadata.version 3.7, the directories are
// unknown.
func (c *Controller) supersedes(old *metadata.Broker, req *kmsg.BrokerRegistrationRequest) bool {
	own := c.opt.Incarnation != (kafka.UUID{}) && kafka.UUID(req.IncarnationID) == c.opt.Incarnation
	if p := c.heart.get(old.ID); !own && (p == nil || !p.suspect.Disconnected) {
		return false
	}
	directoriesUnknown := len(old.LogDirs) == 0
	return (own && directoriesUnknown) || sharesDirectory(old, req)
}

func sharesDirectory(old *metadata.Broker, req *kmsg.BrokerRegistrationRequest) bool {
	return slices.ContainsFunc(req.LogDirs, func(d [16]byte) bool { return slices.Contains(old.LogDirs, kafka.DirectoryID(d)) })
}

// firstHeartbeat is how long a new controller waits for a broker's heartbeat before a successor at
// the same addresses may register. A live broker sends one as soon as it discovers the new
// controller. The value is a guess.
const firstHeartbeat = 500 * time.Millisecond

// reconnectTime is how long a broker whose connections have closed has to send a heartbeat before a
// successor with another disk may register. A proxy restarts in half of that.
const reconnectTime = time.Second

// restarted reports whether a registration comes from a process that has taken over the addresses
// of the old one. It must also have one of its directories if the old one never contacted this
// controller: after all nodes were killed, no running node has observed their processes exit. With
// a new disk, the old one's connections must have stayed closed.
func (c *Controller) restarted(old *metadata.Broker, req *kmsg.BrokerRegistrationRequest, now time.Time) bool {
	p := c.heart.get(old.ID)
	unheard := p.presumed && !now.Before(p.last.Add(firstHeartbeat)) && sharesDirectory(old, req)
	stayedClosed := p.suspect.Disconnected && now.Sub(p.disconnected) >= reconnectTime
	return (unheard || stayedClosed) && sameAddresses(old, req)
}

func sameAddresses(old *metadata.Broker, req *kmsg.BrokerRegistrationRequest) bool {
	return len(req.Listeners) == len(old.Endpoints) &&
		!slices.ContainsFunc(req.Listeners, func(l kmsg.BrokerRegistrationRequestListener) bool {
			e, ok := old.Endpoint(l.Name)
			return !ok || e.Host != l.Host || e.Port != l.Port
		})
}

// HeartbeatArrived records when a heartbeat from a broker process arrived. It is separate from
// BrokerHeartbeat so that heartbeats queued for a busy controller keep their sessions alive.
func (c *Controller) HeartbeatArrived(id kafka.BrokerID, epoch kafka.BrokerEpoch, at time.Time) {
	if p := c.heart.get(id); p != nil && p.epoch == epoch && !at.Before(p.last) {
		if p.presumed && c.heart.starting(id) {
			c.heart.await(p, at)
		}
		p.last, p.session, p.presumed, p.leftActive = at, true, false, false
		if !at.Before(p.judged) {
			p.suspect = liveness.Suspect{}
		}
	}
}

// endSession fences the broker. If the broker is already fenced, it may still be the last member of
// an ISR. Since its topic may have enabled unclean elections since then, endSession tries to elect
// new leaders.
func (c *Controller) endSession(b *metadata.Broker) []Record {
	p := c.heart.get(b.ID)
	p.session, p.presumed = false, false
	if c.heart.starting(b.ID) {
		p.awaitedUntil = time.Time{}
		c.electSoon()
	}
	if b.Fenced {
		return c.updateLeaders(nil, leaderUpdate{remove: b.ID, add: kafka.NoBroker, unclean: kafka.NoBroker}, c.involving(b.ID), inISR(b.ID))
	}
	return c.fenceBroker(nil, b)
}

func (c *Controller) checkLogDirs(id kafka.BrokerID, given [][16]byte) ([]kafka.DirectoryID, error) {
	if len(given) == 0 {
		return nil, kerr.InvalidRegistration.With("No directories specified in request")
	}
	if len(given) > maxLogDirs {
		return nil, kerr.InvalidRegistration.With("A broker can have at most %d log directories", maxLogDirs)
	}
	dirs := make([]kafka.DirectoryID, len(given))
	for i, d := range given {
		dirs[i] = d
		if dirs[i].IsReserved() {
			return nil, kerr.InvalidRegistration.With("Reserved directory ID in request")
		}
	}
	for i, d := range dirs {
		if slices.Contains(dirs[:i], d) {
			return nil, kerr.InvalidRegistration.With("Duplicate directory ID in request")
		}
	}
	for b := range c.Image().Brokers() {
		if b.ID == id {
			continue
		}
		for _, d := range dirs {
			if slices.Contains(b.LogDirs, d) {
				return nil, kerr.InvalidRegistration.With("Broker %d is already registered with directory %s", b.ID, d)
			}
		}
	}
	return dirs, nil
}

// checkFeature returns an error if a broker doesn't support the current level of a feature.
func (c *Controller) checkFeature(name string, lo, hi int16) error {
	level := c.Image().FeatureLevel(name)
	if name == metadata.KRaftVersionFeature {
		level = c.kraftVersion() // stored in the quorum's own records
	}
	if level < lo || level > hi {
		return kerr.UnsupportedVersion.With("Unable to register because the broker does not support finalized version %d of %s. The broker wants a version between %d and %d, inclusive.", level, name, lo, hi)
	}
	return nil
}

// BrokerHeartbeat handles API 63, versions 0 to 2. It unfences a broker that has caught up and
// fences or shuts down a broker that requests it. Heard has already recorded that the broker is
// alive.
func (c *Controller) BrokerHeartbeat(x Context, req *kmsg.BrokerHeartbeatRequest) Result {
	resp := req.ResponseKind().(*kmsg.BrokerHeartbeatResponse)
	if err := c.checkBrokerEpoch(req.BrokerID, req.BrokerEpoch); err != nil {
		return Result{Response: schema.ErrorResponse(req, err)}
	}
	id := kafka.BrokerID(req.BrokerID)
	b, p := c.registration(id), c.heart.get(id)
	caughtUp := req.CurrentMetadataOffset >= p.recorded
	next := c.nextState(b, p, req, caughtUp)
	// A failed directory must be recorded before the broker is unfenced and its replicas elected.
	failing := b.Fenced && slices.ContainsFunc(req.OfflineLogDirs, func(d [16]byte) bool { return slices.Contains(b.LogDirs, d) })
	// Without a session, the heartbeat has waited in a queue since before the session ended.
	outdated := b.Fenced && !p.session
	if next == stateUnfenced && (failing || outdated) {
		next = stateFenced
	}
	if next == stateUnfenced {
		p.served = c.next
	}
	p.failedDirs = slices.Clone(req.OfflineLogDirs)
	c.takeLogEnds(&p.logEnds, extension.LogEnds.Get(&req.UnknownTags), x.Now)
	p.damaged.take(req)
	p.nearlyFull = extension.NearlyFull.IsSet(&req.UnknownTags)
	var records []Record
	switch next {
	case stateFenced, stateShutdownNow:
		if !b.Fenced {
			records = c.fenceBroker(records, b)
		}
	case stateUnfenced:
		if b.Fenced {
			records = c.unfenceBroker(records, b)
			c.awayUntil(id, x.Now)
		}
	case stateControlledShutdown:
		if p.shutdown < 0 {
			records = c.controlledShutdown(records, b)
		}
	}
	p.offset = req.CurrentMetadataOffset
	facts := c.Image().MetadataVersion().Facts()
	if facts.DirectoryAssignmentSupported {
		records = c.directoriesOffline(records, b, req.OfflineLogDirs)
	}
	if facts.CordonedLogDirsSupported && req.CordonedLogDirs != nil {
		records = c.directoriesCordoned(records, b, req.CordonedLogDirs)
	}
	resp.IsCaughtUp = caughtUp
	resp.IsFenced = next == stateFenced || next == stateShutdownNow
	resp.ShouldShutdown = next == stateShutdownNow
	res := Result{Records: records, Response: resp}
	if next == stateControlledShutdown {
		res.Appended = func(last kafka.Offset) {
			if q := c.heart.get(id); q == p && q.shutdown < 0 {
				q.shutdown = last
			}
		}
	}
	return res
}

type brokerState int8

const (
	stateFenced brokerState = iota
	stateUnfenced
	stateControlledShutdown
	stateShutdownNow
)

func (c *Controller) nextState(b *metadata.Broker, p *heartbeatState, req *kmsg.BrokerHeartbeatRequest, caughtUp bool) brokerState {
	switch {
	case p.shutdown >= 0:
		// The broker may stop once it leads no partitions and every other broker has applied that
		// change.
		if c.leadsAny(b.ID) || p.shutdown > c.heart.lowestActive(c.Image()) {
			return stateControlledShutdown
		}
		return stateShutdownNow
	case b.Fenced:
		switch {
		case req.WantShutdown:
			return stateShutdownNow
		case !req.WantFence && caughtUp:
			return stateUnfenced
		}
		return stateFenced
	case req.WantFence && req.WantShutdown:
		return stateShutdownNow
	case req.WantFence:
		return stateFenced
	case req.WantShutdown && c.leadsAny(b.ID):
		return stateControlledShutdown
	case req.WantShutdown:
		return stateShutdownNow
	}
	return stateUnfenced
}

func (c *Controller) leadsAny(id kafka.BrokerID) bool {
	if c.Migration.owner() == ownerZooKeeper {
		return false // the leaders in the image no longer count
	}
	return c.anyInvolving(id, func(p *metadata.Partition) bool { return p.Leader == id })
}

// fenceBroker fences a broker and removes it from every ISR.
func (c *Controller) fenceBroker(records []Record, b *metadata.Broker) []Record {
	records = c.updateLeaders(records, leaderUpdate{remove: b.ID, add: kafka.NoBroker, unclean: kafka.NoBroker}, c.involving(b.ID), inISR(b.ID))
	r := schema.NewBrokerRegistrationChangeRecord()
	r.BrokerID, r.BrokerEpoch, r.Fenced = int32(b.ID), int64(b.Epoch), 1
	return append(records, c.version(r))
}

// unfenceBroker unfences a broker and makes it the leader of leaderless partitions where possible.
func (c *Controller) unfenceBroker(records []Record, b *metadata.Broker) []Record {
	r := schema.NewBrokerRegistrationChangeRecord()
	r.BrokerID, r.BrokerEpoch, r.Fenced = int32(b.ID), int64(b.Epoch), -1
	records = append(records, c.version(r))
	return c.updateLeaders(records, leaderUpdate{remove: kafka.NoBroker, add: b.ID, unclean: kafka.NoBroker}, c.having(noLeader), nil)
}

func (c *Controller) controlledShutdown(records []Record, b *metadata.Broker) []Record {
	if !b.ShuttingDown {
		r := schema.NewBrokerRegistrationChangeRecord()
		r.BrokerID, r.BrokerEpoch, r.InControlledShutdown = int32(b.ID), int64(b.Epoch), 1
		records = append(records, c.version(r))
	}
	return c.updateLeaders(records, leaderUpdate{remove: b.ID, add: kafka.NoBroker, unclean: kafka.NoBroker}, c.involving(b.ID), inISR(b.ID))
}

// UnregisterBroker handles API 64, version 0.
func (c *Controller) UnregisterBroker(x Context, req *kmsg.UnregisterBrokerRequest) Result {
	b := c.registration(kafka.BrokerID(req.BrokerID))
	if b == nil {
		return Result{Response: schema.ErrorResponse(req, kerr.BrokerIDNotRegistered.With("Broker ID %d is not currently registered", req.BrokerID))}
	}
	if err := c.guard.checkUnregister(b.ID); err != nil && !extension.GiveUpCopies.IsSet(&req.UnknownTags) {
		return Result{Response: schema.ErrorResponse(req, err)}
	}
	u := leaderUpdate{remove: b.ID, add: kafka.NoBroker, unclean: kafka.NoBroker}
	records := c.updateLeaders(nil, u, c.involving(b.ID), inISR(b.ID))
	records = c.updateLeaders(records, u, c.involving(b.ID), inELR(b.ID))
	c.electSoon() // partitions may have waited for it; see last_leader.go
	r := &schema.UnregisterBrokerRecord{BrokerID: int32(b.ID), BrokerEpoch: int64(b.Epoch)}
	return Result{Records: append(records, c.version(r)), Response: req.ResponseKind()}
}
