package standbyagent

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/standby"
)

// Network sends a request and waits for its response.
type Network interface {
	Peer(address string, req kmsg.Request, timeout time.Duration) (kmsg.Response, error)
	Broker(id kafka.BrokerID, req kmsg.Request, timeout time.Duration) (kmsg.Response, error)
	Controller(req kmsg.Request, timeout time.Duration) (kmsg.Response, error)
	// Each calls f with 0 to n-1, possibly at the same time, and waits.
	Each(n int, f func(int))
}

// The timeouts for small and for large responses are guesses.
const (
	quick = 2 * time.Second
	slow  = 8 * time.Second
)

// Logger is the part of slog.Logger that an Agent uses.
type Logger interface {
	Info(msg string, args ...any)
	Warn(msg string, args ...any)
}

// Options configures an Agent.
type Options struct {
	ID         kafka.BrokerID
	Cluster    string
	Static     map[string]string // the broker's file
	Replicas   func() *replica.Set
	Registered func() kafka.BrokerEpoch
	// Review must call ReviewRole of the replicas.
	Review  func()
	Network Network
	Now     func() time.Time
	NewID   func() kafka.UUID
	Log     Logger
	// StoreError returns why the link still uses its previous certificates. It may be nil.
	StoreError func() error
}

// Agent is safe for concurrent use, but each job may only run once at a time.
type Agent struct {
	o          Options
	polled     map[kafka.TopicIDPartition]*polled // belongs to PollOffsets
	clocksRead time.Time                          // belongs to ReadClocks
	stable     stableOffsets                      // belongs to Drive
	failures   standby.Failures                   // belongs to Drive

	mu       sync.Mutex
	known    known
	progress map[kafka.TopicIDPartition]*progress
	arrived  map[[sha256.Size]byte]bool // see NoteArrival
}

// known is what an Agent knows. Everything that it refers to is immutable.
type known struct {
	image   *metadata.Image
	state   pair.State
	since   time.Time                          // of the role, and of the attempt at a switch
	catalog func() (*describe.Catalog, string) // of image, with its digest
	failure error                              // of the last command
	// incomplete returns the partitions in the list of that name.
	incomplete func() pair.Forks
	// changed is when the state has last changed, and progressChanged the same for its Progress.
	changed, progressChanged time.Time
	contact
}

// contact is what a broker has heard about one pair since its start.
type contact struct {
	seen, vouched int64 // terms; see standby.Withheld
	peer          *standby.Answer
	unreached     error
	last          *describe.Catalog       // outlasts peer
	checkpoint    pair.MetadataCheckpoint // of last
	listing       listing                 // of last
	clocks        standby.Clocks          // nil until they were asked for
	markerTimes   standby.MarkerTimes
	address       string    // that peer came from
	chosen        time.Time // when that was chosen, or last had newer metadata
}

func (k *known) isIncomplete(id kafka.TopicIDPartition) bool {
	if k.incomplete == nil {
		return false
	}
	_, listed := k.incomplete()[id]
	return listed
}

// followed returns the newest point of the source's metadata that this broker knows.
func (k *known) followed() pair.MetadataCheckpoint {
	if m := k.state.SourceCheckpoint; k.checkpoint.SinceVersion != m.SinceVersion || k.checkpoint.Offset < m.Offset {
		return m
	}
	return k.checkpoint
}

var errNotAsked = errors.New("it has not been asked yet")

// New returns an Agent. Call Apply before its jobs.
func New(o Options) *Agent {
	return &Agent{o: o, polled: map[kafka.TopicIDPartition]*polled{}, known: known{image: metadata.Empty()}}
}

// Apply must follow each image that the replicas have applied. changed may be false if only its
// offset is new.
func (a *Agent) Apply(image *metadata.Image, changed bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	k := &a.known
	s, old := k.state, k.image
	k.image = image
	if !changed {
		return
	}
	if s.Version == 0 || pair.Text(image) != pair.Text(old) {
		s = pair.Of(image)
	}
	if s.PairID != k.state.PairID {
		k.contact = contact{unreached: errNotAsked}
	}
	if s.SourceCheckpoint.SinceVersion != k.state.SourceCheckpoint.SinceVersion && k.peer != nil && k.peer.Lineage != standby.SameHistory {
		k.peer, k.unreached = nil, errNotAsked
	}
	if s.Role != k.state.Role || s.SwitchAttempt != k.state.SwitchAttempt {
		k.since, a.arrived = a.o.Now(), map[[sha256.Size]byte]bool{}
	}
	if s.Version != k.state.Version {
		k.changed = a.o.Now()
	}
	if s.Progress != k.state.Progress {
		k.progressChanged = a.o.Now()
	}
	beginsToCopy := s.Role == pair.Standby && (k.state.Role != s.Role || k.state.Term != s.Term)
	if a.progress == nil || beginsToCopy {
		a.progress, k.last, k.clocks = map[kafka.TopicIDPartition]*progress{}, nil, nil
		k.markerTimes = nil
	}
	a.pruneProgressLocked(image)
	k.incomplete = sync.OnceValue(func() pair.Forks { return pair.Index(standby.IncompleteOf(image).Partitions) })
	k.state, k.catalog = s, sync.OnceValues(func() (*describe.Catalog, string) {
		c := standby.CatalogOf(image, a.o.Static)
		b, _ := json.Marshal(c) // never fails, because quotas are finite
		return c, fmt.Sprintf("%x", sha256.Sum256(b))
	})
}

// pruneProgressLocked forgets the deleted topics, and the source's offsets wherever another broker
// leads. That one hears of newer ones. If this broker led again without its source, the old ones
// would hide a loss, and cancel the stored deletions.
func (a *Agent) pruneProgressLocked(image *metadata.Image) {
	for id, x := range a.progress { // in any order
		t := image.TopicByID(id.TopicID)
		if t == nil {
			delete(a.progress, id)
		} else if p, _ := t.Partition(id.Partition); p.Leader != a.o.ID && p.Leader != kafka.NoBroker {
			x.heard = false
		}
	}
}

func (a *Agent) snapshot() known {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.known
}

// learn changes what is known, unless it is about another pair by now.
func (a *Agent) learn(about kafka.UUID, change func(*known)) {
	a.mu.Lock()
	k := &a.known
	seen, vouched := k.seen, k.vouched
	if k.state.PairID == about {
		change(k)
	}
	review := k.seen != seen || k.vouched != vouched
	a.mu.Unlock()
	if review {
		a.o.Review()
	}
}

func (a *Agent) hear(about kafka.UUID, term int64) {
	a.learn(about, func(k *known) { k.seen = max(k.seen, term) })
}

// State returns the cluster's side of the pair.
func (a *Agent) State() pair.State { return a.snapshot().state }

// arrivalTime is four times as long as librdkafka caches a coordinator. maxArrivals is a guess.
const (
	arrivalTime = time.Hour
	maxArrivals = 100_000
)

// NoteArrival implements api.Pair.
func (a *Agent) NoteArrival(client string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.known.state.FirstLeaderEpoch == 0 || a.o.Now().Sub(a.known.since) > arrivalTime || len(a.arrived) >= maxArrivals {
		a.arrived = nil
	}
	key := sha256.Sum256([]byte(client))
	if a.arrived == nil || a.arrived[key] {
		return false
	}
	a.arrived[key] = true
	return true
}

// Withheld implements replica.Options.Withheld.
func (a *Agent) Withheld(s *pair.State) bool {
	k := a.snapshot()
	if k.state.PairID != s.PairID {
		k.contact = contact{}
	}
	return standby.Withheld(s, a.o.Registered(), k.vouched, k.seen)
}

// Urgent reports whether clients are waiting for the next step, or soon will be.
func (a *Agent) Urgent() bool {
	k := a.snapshot()
	s := &k.state
	takingOver := s.Role == pair.Standby && s.SwitchAttempt != 0
	justChanged := !s.PeerIsKafka && a.o.Now().Sub(k.since) < quick
	return s.Role == pair.Frozen || s.Role == pair.Promoting || takingOver || justChanged
}

// Primary returns the address of a broker that can answer for a signpost, or "". In that case,
// soon reports whether this cluster or its peer may be about to serve.
func (a *Agent) Primary() (address string, soon bool) {
	if k := a.snapshot(); k.peer != nil && k.peer.Serving && k.peer.State.Role == pair.Primary && k.peer.State.PairID == k.state.PairID && k.peer.State.Term >= k.state.Term {
		return k.address, false
	}
	return "", a.Urgent()
}

func (a *Agent) view(k *known) *standby.View {
	now := a.o.Now()
	return &standby.View{
		Now: now, Image: k.image, State: k.state, StaticConfig: a.o.Static, Serving: a.o.Replicas().Serving(), RoleAge: now.Sub(k.since),
		HighestTerm: k.seen, Peer: k.peer, PeerError: k.unreached, LastCatalog: k.last, ClusterID: a.o.Cluster,
		StateAge: now.Sub(k.changed), ProgressAge: now.Sub(k.progressChanged), Clocks: k.clocks, MarkerTimes: k.markerTimes,
	}
}

func (k *known) query(kind standby.Kind) standby.Query {
	return standby.Query{Kind: kind, PairID: k.state.PairID, Term: k.state.Term}
}

// Drive carries out this broker's rewinds and cuts. On the first active broker, and on any that has
// heard of a later term or of a fork, it then takes the cluster's next step.
func (a *Agent) Drive() {
	if k := a.snapshot(); k.state.Role == pair.Restoring {
		a.renewResigned(&k)
		return
	}
	a.rewind()
	a.cutLogs(new(a.snapshot()))
	k := a.snapshot()
	a.releaseCleaners(&k)
	var err error
	forked := k.peer != nil && k.peer.Lineage == standby.DivergedHistory
	if a.failures == nil || !k.state.CutPending() || first(k.image) != a.o.ID {
		a.failures = standby.Failures{}
	}
	if first(k.image) == a.o.ID || k.seen > k.state.Term || forked {
		if c := a.next(&k); c != nil {
			_, err = a.command(c)
		}
	}
	if errors.Is(err, standby.ErrChanged) {
		return
	}
	if err != nil && k.failure == nil {
		a.o.Log.Warn("could not change the state of the pair; retrying", "error", err)
	}
	a.learn(k.state.PairID, func(k *known) { k.failure = err })
}

func first(image *metadata.Image) kafka.BrokerID {
	for b := range image.Brokers() {
		if b.Active() {
			return b.ID
		}
	}
	return kafka.NoBroker
}

func (a *Agent) next(k *known) *standby.Command {
	v := a.view(k)
	c := standby.Next(v)
	changesState := c != nil && c.Catalog == nil
	hasCopies := k.state.Role == pair.Standby || k.state.Role == pair.Promoting
	if changesState || !hasCopies {
		return c
	}
	if v.NeedsPeerReports() {
		v.Peer, v.PeerError = a.askPeer(k, k.address, standby.AskCluster)
	}
	a.addReports(k, v, cutReadLimit, v.NeedsKept())
	v.Failures = a.failures
	return standby.Next(v)
}

// addReports adds what the leaders know to a view. Reading their logs ends after a limit.
func (a *Agent) addReports(k *known, v *standby.View, limit time.Duration, withKept bool) {
	all := a.gather(k, standby.Query{WithKeptTopics: withKept})
	v.SetReports(all)
	v.Logs = a.logsOf(k, all.Reports, limit)
}

// command returns the state after a command.
func (a *Agent) command(c *standby.Command) (pair.State, error) {
	out, err := a.send(c)
	return out.State, err
}

func (a *Agent) send(c *standby.Command) (standby.Outcome, error) {
	req := calls.StandbyCommand.Request(*c).(*kmsg.AlterPartitionRequest)
	req.BrokerID, req.BrokerEpoch = int32(a.o.ID), int64(a.o.Registered())
	out, err := calls.StandbyCommand.Answer(a.o.Network.Controller(req, slow))
	if err != nil {
		return out, fmt.Errorf("ask the active controller: %w", err)
	}
	return out, out.Code.Err(out.Error)
}
