package controller

import (
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/unclean"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/insight/timeline"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/schema"
)

// MaxRecords is the maximum number of records that one operation may write (Kafka's
// maxRecordsPerBatch). A non-atomic Result may contain more, in which case the loop splits it.
const MaxRecords = 10000

// Rand is the random source for topic IDs and replica placement. It is implemented by *rand.Rand of
// math/rand/v2.
type Rand interface {
	IntN(n int) int // in [0, n)
	Uint64() uint64
}

// Options contains a controller's settings. Most are named after Kafka's properties.
type Options struct {
	NodeID    kafka.BrokerID
	ClusterID string
	// Incarnation is the incarnation ID of the broker in this process, or zero if there is no
	// broker.
	Incarnation kafka.UUID
	Rand        Rand
	// Config is the node's own configuration file. It provides the topic defaults and the limits on
	// groups.
	Config *config.Broker

	SessionTimeout                time.Duration // broker.session.timeout.ms
	MaxIdleInterval               time.Duration // metadata.max.idle.interval.ms; 0: no NoOpRecords
	LeaderImbalanceCheckInterval  time.Duration // 0 if auto.leader.rebalance.enable is off
	UncleanElectionCheckInterval  time.Duration // unclean.leader.election.interval.ms; 0: off
	DefaultReplicationFactor      int16         // 0 if the file lacks the key
	FileMinISR                    int           // min.insync.replicas; 0 if the file lacks the key
	NumPartitions                 int32
	DeleteTopicEnable             bool
	UnstableFeatureVersionsEnable bool
	Tokens                        TokenOptions
	// CompareCopies makes unclean elections choose the best copy. The caller must then run
	// Result.Query.
	CompareCopies bool
	// Migrates is zookeeper.metadata.migration.enable. Brokers in ZooKeeper mode must have the
	// listener BrokerListener.
	Migrates       bool
	BrokerListener string
	// QuorumNodes contains the voters' IDs. All of them must support a feature level before it can
	// be finalized. nil means only this node.
	QuorumNodes []kafka.BrokerID
	// Voters, if not nil, takes the place of QuorumNodes. The voters of a dynamic quorum change.
	Voters func() []kafka.BrokerID
	// KRaftVersion returns the level of kraft.version, which is stored in the quorum's own records.
	// If it is nil, the level is 0.
	KRaftVersion func() int16
	// CheckKRaftVersion returns an error if the quorum would reject this level. If it is nil, the
	// quorum rejects every higher level.
	CheckKRaftVersion func(level int16) error
}

// OptionsOf returns the options contained in a node's configuration. The caller must add ClusterID,
// Rand and Voters.
func OptionsOf(b *config.Broker) Options {
	o := Options{
		NodeID: kafka.BrokerID(b.NodeID), Config: b, Migrates: b.Migrates(), BrokerListener: b.InterBrokerListener,
		SessionTimeout:                b.BrokerSessionTimeout(),
		MaxIdleInterval:               b.MetadataMaxIdleInterval(),
		UncleanElectionCheckInterval:  b.UncleanLeaderElectionInterval(),
		DefaultReplicationFactor:      int16(b.FileReplicationFactor()),
		FileMinISR:                    b.FileMinISR(),
		NumPartitions:                 int32(b.NumPartitions()),
		DeleteTopicEnable:             b.DeleteTopicEnable(),
		UnstableFeatureVersionsEnable: b.UnstableFeatureVersionsEnable(),
	}
	if secret := b.DelegationTokenSecretKey(); secret != "" {
		o.Tokens = TokenOptions{
			Secret: secret, MaxLifetime: b.DelegationTokenMaxLifetimeMs(), RenewPeriod: b.DelegationTokenExpiryTimeMs(),
			CheckInterval: b.DelegationTokenExpiryCheckInterval(),
		}
	}
	if b.AutoLeaderRebalanceEnable() {
		o.LeaderImbalanceCheckInterval = b.LeaderImbalanceCheckInterval()
	}
	return o
}

// Record is a metadata record and the version to encode it in.
type Record struct {
	Message schema.Record
	Version int16
}

// Result is the outcome of an operation.
type Result struct {
	// KRaftVersion, if not 0, is the new level of kraft.version. The quorum raises it in a batch of
	// its own, before the records.
	KRaftVersion int16
	// Records are written to the log in this order. If Atomic is set, either all of them are
	// written or none.
	Records []Record
	Atomic  bool
	// Response may be sent once these records, and all records before them, are committed.
	Response kmsg.Response
	// Appended, if not nil, must be called after Apply with the offset of the last applied record,
	// which may be from an earlier operation. Appended updates the state in the Controller that
	// depends on the offset.
	Appended func(last kafka.Offset)
	// Query, if not nil, must be run by the caller. After that, Then makes the rest of the
	// decision. For a request, the records and the response all come from Then.
	Query *unclean.LogEndQuery
	Then  func() Result
	// Survey, if not nil, takes the place of Query in a periodic decision.
	Survey *unclean.Task
	// Postponed means that there is no decision yet, and no Response. After the records, the caller
	// must repeat the request whenever HandoverProgress has changed.
	Postponed bool
	// Notices are to be logged once the records are written.
	Notices []Notice
	// Changes describes what a request changes, if its records don't show that.
	Changes []timeline.Event
	// Compared explains the unclean elections in Records that followed a query.
	Compared []Comparison
	// Commanded is set if an operator has asked for the unclean elections in Records.
	Commanded bool
	// QueryTimeout, if not 0, is how long the Query may take instead of unclean.Timeout.
	QueryTimeout time.Duration
	// Recovery is set if the state of the recovery from a lost quorum has changed.
	Recovery *RecoveryState
}

// Notice is a log line about a decision.
type Notice struct {
	Text string
	Args []any
}

// Context contains the inputs of an operation other than its request.
type Context struct {
	Now time.Time
	// Principal is the client that sent the request, even if a broker has forwarded it.
	Principal string
	// Author describes that client. It is zero for the requests that only nodes send.
	Author timeline.Author
	// Authorized reports whether the principal may perform the operation on a topic. nil allows all
	// topics.
	Authorized func(topic string) bool
	// Direct indicates that the request arrived on a controller listener and was not forwarded by a
	// broker.
	Direct bool
	// Describable reports whether the principal may find out that a topic exists (DeleteTopics), or
	// read its configs (CreateTopics). nil allows all topics.
	Describable func(topic string) bool
	// Operates reports whether the principal may change the configs of the cluster. nil means yes.
	Operates func() bool
	// Admit charges the partitions that are about to be created or deleted for one topic to the
	// client's quota, or refuses them. nil admits everything.
	Admit func(partitions int) error
}

func (x *Context) authorized(topic string) bool  { return x.Authorized == nil || x.Authorized(topic) }
func (x *Context) describable(topic string) bool { return x.Describable == nil || x.Describable(topic) }

func (x *Context) admit(partitions int) error {
	if x.Admit == nil {
		return nil
	}
	return x.Admit(partitions)
}

// Controller is the active controller of one epoch.
type Controller struct {
	opt   Options
	epoch kafka.LeaderEpoch
	delta *metadata.Delta
	index *metadata.Index // of delta; see index.go
	next  kafka.Offset    // offset of the next record

	heart    heartbeats
	names    collisions
	keeper   keeper
	guard    guard
	periodic periodic
	scanned  scanned
	tokens   tokenIndex
	recovery recovery
	// querying is set while electByConfig waits for a query.
	querying bool
	// vouched has the brokers that have vouched for their logs after a crash, in this controller's
	// epoch; see restart.go.
	vouched     []kafka.BrokerID
	lastLeaders lastLeaders
	// lagging contains the active brokers with a replica outside the ISR, and when returnLeaders
	// first saw that.
	lagging map[kafka.BrokerID]time.Time
	// absences has an entry for each broker that has been absent in this epoch.
	absences map[kafka.BrokerID]absences
	// topicDefaults caches the configs of a topic that sets none. A broker's ConfigRecord clears
	// it.
	topicDefaults []config.Entry
	// minISRChanged is at or above the offset of the last record for which changesMinISR holds.
	minISRChanged kafka.Offset
	// racks and leaderRacks are the rules in the image.
	racks       kafka.RackRule
	leaderRacks safeguard.LeaderRacks
	replacer    replacer
	pairing     pairing
	announcer   announcer
	handovers   handovers
	Migration   Migration
}

// New starts an epoch with the committed image. next is the expected offset of the first record,
// provided that nothing else is written before it. The caller must first propose the Result of
// Activate.
func New(o Options, base *metadata.Image, epoch kafka.LeaderEpoch, next kafka.Offset, now time.Time) *Controller {
	c := &Controller{opt: o, epoch: epoch, delta: metadata.NewDelta(base), next: next, minISRChanged: base.Provenance().Offset, absences: map[kafka.BrokerID]absences{}}
	c.leaderRacks = safeguard.LeaderRacksOf(base)
	c.index = c.delta.NewIndex(c.traitsOf)
	c.heart.begin(base, o.SessionTimeout, now)
	c.names.begin(base)
	c.replacer.c, c.pairing.c, c.Migration.c = c, c, c
	c.readSafeguards(now)
	c.tokens.begin(o.Tokens.Secret, base)
	c.periodic.begin(&c.opt, now)
	c.announcer.begin(c, now)
	c.guard.begin(c, now)
	c.watchFacts(now)
	c.handovers.begin(c, now)
	c.lastLeaders = lastLeaders{c: c, afterCleanStop: map[kafka.BrokerID]bool{}}
	c.keeper.c = c
	c.keeper.watch(now)
	c.keeper.noticeNodes(now)
	c.recoverSoon()
	c.watchFiles(now)
	return c
}

// Epoch returns the epoch in which this Controller leads.
func (c *Controller) Epoch() kafka.LeaderEpoch { return c.epoch }

// Image returns the working state, which reflects all decisions, whether committed or not. It is
// valid until the next Apply or Share.
func (c *Controller) Image() *metadata.Image { return c.delta.Image() }

// Share lets the working state use the memory of a committed image, if that has all decisions so
// far. Otherwise this node would hold everything twice that has changed in this epoch.
func (c *Controller) Share(committed *metadata.Image) { c.delta.Share(committed) }

// NextOffset returns the offset of the next record.
func (c *Controller) NextOffset() kafka.Offset { return c.next }

// Apply replays the records of one batch onto the working state, in order. first is the log offset
// of the first record. An error indicates a bug, because the records contradict the state, and the
// Controller must not be used afterwards.
func (c *Controller) Apply(first kafka.Offset, records []Record, now time.Time) error {
	for i, r := range records {
		if x, ok := r.Message.(*schema.RemoveTopicRecord); ok {
			c.names.remove(c.Image().TopicByID(x.TopicID))
		}
		at := first + kafka.Offset(i)
		if err := c.delta.Replay(metadata.Provenance{Offset: at, Epoch: c.epoch, Timestamp: now.UnixMilli()}, r.Message); err != nil {
			return err
		}
		c.heart.replay(at, r.Message, now)
		c.tokens.replay(r.Message)
		if _, idle := r.Message.(*schema.NoOpRecord); !idle {
			c.scanned = scanned{}
		}
		if changesMinISR(r.Message) {
			c.minISRChanged = at
		}
		switch x := r.Message.(type) {
		case *schema.TopicRecord:
			c.names.add(x.Name)
		case *schema.ConfigRecord:
			if metadata.ResourceType(x.ResourceType) == metadata.ResourceBroker {
				c.topicDefaults = nil
				c.readSafeguards(now)
				c.watchFacts(now)
			}
			c.keeper.watch(now)
			if x.Name == safeguard.MinISRNote {
				c.watchFiles(now)
			}
			if x.Name == uncleanTopicKey.Name {
				c.electSoon()
			}
		case *schema.RegisterControllerRecord:
			c.keeper.noticeNodes(now)
		case *schema.RegisterBrokerRecord:
			c.keeper.noticeNodes(now)
			c.readSafeguards(now)
			c.watchFiles(now)
			if !c.heart.starting(kafka.BrokerID(x.BrokerID)) {
				c.electSoon() // its registration has left the elections for later
			}
		case *schema.BrokerRegistrationChangeRecord:
			c.recoverSoon()
			delete(c.replacer.away, kafka.BrokerID(x.BrokerID))
		case *schema.UnregisterBrokerRecord:
			delete(c.absences, kafka.BrokerID(x.BrokerID))
			c.readSafeguards(now)
			c.watchFiles(now)
			c.electSoon() // an election may have been waiting for this broker
		}
	}
	c.delta.DropChanges()
	c.next = first + kafka.Offset(len(records))
	return nil
}

// readSafeguards reads the settings and the racks, and starts the periodic decisions that they
// need.
func (c *Controller) readSafeguards(now time.Time) {
	img, p := c.Image(), &c.periodic
	c.racks = safeguard.RackRule(img)
	c.setLeaderRacks(safeguard.LeaderRacksOf(img))
	if p.leaderRacks.IsZero() && c.leaderRacks != nil {
		p.leaderRacks = now
	}
	if p.replace.IsZero() && (safeguard.Of(img).ReplaceAfter > 0 || safeguard.NoteKeys(img, safeguard.NotePrefix) != nil) {
		p.replace = now
	}
}

// atomic returns a Result with records that are written either all together or not at all.
func atomic(records []Record, response kmsg.Response) Result {
	return Result{Records: records, Atomic: true, Response: response}
}

// version returns a record with the version that the cluster's metadata.version requires.
func (c *Controller) version(r schema.Record) Record {
	f := c.Image().MetadataVersion().Facts()
	v := int16(0)
	switch r := r.(type) {
	case *schema.PartitionRecord:
		v = f.PartitionRecordVersion
	case *schema.PartitionChangeRecord:
		v = f.PartitionChangeRecordVersion
	case *schema.RegisterBrokerRecord:
		v = f.RegisterBrokerRecordVersion
	case *schema.BrokerRegistrationChangeRecord:
		switch { // depends on the fields that are set, as in Kafka
		case r.CordonedLogDirs != nil:
			v = 3
		case len(r.LogDirs) > 0:
			v = 2
		case r.InControlledShutdown != 0:
			v = 1
		}
	}
	return Record{r, v}
}

// registration returns the registration of a broker or nil.
func (c *Controller) registration(id kafka.BrokerID) *metadata.Broker { return c.Image().Broker(id) }

// active reports whether a broker may be in an ISR.
func (c *Controller) active(id kafka.BrokerID) bool {
	b := c.registration(id)
	return b != nil && b.Active()
}

// mayLead reports whether a broker's replica of p may lead, which requires that the broker is
// active and the replica's directory is online.
func (c *Controller) mayLead(id kafka.BrokerID, p *metadata.Partition) bool {
	b := c.registration(id)
	return b != nil && b.Active() && b.HasDirectory(p.Directory(id))
}

// defaultDir returns the directory for a new replica on a broker. If the broker has several, it is
// unassigned until the broker reports its choice.
func (c *Controller) defaultDir(id kafka.BrokerID) kafka.DirectoryID {
	b := c.registration(id)
	switch {
	case b == nil:
		return kafka.DirUnassigned
	case len(b.LogDirs) == 0:
		return kafka.DirMigrating
	case len(b.LogDirs) == 1:
		return b.LogDirs[0]
	}
	return kafka.DirUnassigned
}

// checkBrokerEpoch returns an error if a request comes from a broker process that is not registered
// or has been replaced.
func (c *Controller) checkBrokerEpoch(id int32, epoch int64) error {
	b := c.registration(kafka.BrokerID(id))
	if b == nil {
		return kerr.StaleBrokerEpoch.With("No broker registration found for broker id %d", id)
	}
	if int64(b.Epoch) != epoch {
		return kerr.StaleBrokerEpoch.With("Expected broker epoch %d, but got broker epoch %d", b.Epoch, epoch)
	}
	return nil
}

// layers returns the sources of a topic's configs, except for the topic's own configs.
func (c *Controller) layers() config.Layers {
	img := c.Image()
	return config.Layers{
		Node:    entries(img.Config(metadata.Resource{Type: metadata.ResourceBroker, Name: strconv.Itoa(int(c.opt.NodeID))})),
		Cluster: entries(img.Config(metadata.Resource{Type: metadata.ResourceBroker})),
		Static:  c.static(),
	}
}

func (c *Controller) static() map[string]string {
	if c.opt.Config == nil {
		return nil
	}
	return c.opt.Config.StaticMap()
}

func entries(of *metadata.Config) map[string]string {
	m := make(map[string]string)
	if of != nil {
		for _, e := range of.Entries {
			m[e.Name] = e.Value
		}
	}
	return m
}

// topicConfig returns the effective value of a topic config without allocating maps. Invalid stored
// values are ignored, as on brokers.
func (c *Controller) topicConfig(topic string, k *config.Key) config.Value {
	img := c.Image()
	if v, ok := img.ConfigValue(metadata.Resource{Type: metadata.ResourceTopic, Name: topic}, k.Name); ok {
		if v, _, err := k.ParseStored(v); err == nil {
			return v
		}
	}
	if len(k.Synonyms) == 1 && k.Synonyms[0].Factor == 1 {
		name := k.Synonyms[0].Name
		for _, broker := range []string{strconv.Itoa(int(c.opt.NodeID)), ""} {
			if v, ok := img.ConfigValue(metadata.Resource{Type: metadata.ResourceBroker, Name: broker}, name); ok {
				if v, _, err := k.ParseStored(v); err == nil {
					return v
				}
			}
		}
		if c.opt.Config != nil {
			if v, ok := c.opt.Config.Static(name); ok {
				if v, err := k.Parse(v); err == nil {
					return v
				}
			}
		}
	}
	return k.DefaultValue()
}

var (
	minISRTopicKey  = config.TopicTable.Lookup(minISRKey)
	uncleanTopicKey = config.TopicTable.Lookup("unclean.leader.election.enable")
)

// uncleanElection reports whether a topic may have a leader that isn't in sync.
func (c *Controller) uncleanElection(topic string) bool {
	return c.topicConfig(topic, uncleanTopicKey).Bool
}

// randomID returns a new ID for a topic, an ACL or a token.
func (c *Controller) randomID() kafka.TopicID {
	for {
		var b [16]byte
		hi, lo := c.opt.Rand.Uint64(), c.opt.Rand.Uint64()
		for i := range 8 {
			b[i], b[8+i] = byte(hi>>(8*i)), byte(lo>>(8*i))
		}
		if id, ok := kafka.RandomUUID(b); ok && c.Image().TopicByID(id) == nil && c.Image().ACL(id) == nil {
			return id
		}
	}
}

// partitionRecord returns the record for a new partition. The first member of isr in the best rack
// becomes the leader.
func (c *Controller) partitionRecord(topic kafka.TopicID, id int32, replicas, isr []kafka.BrokerID) Record {
	r := schema.NewPartitionRecord()
	r.PartitionID, r.TopicID = id, topic
	r.Replicas, r.ISR = kafka.Int32s(replicas), kafka.Int32s(isr)
	r.RemovingReplicas, r.AddingReplicas = []int32{}, []int32{}
	r.Leader, r.LeaderRecoveryState, r.LeaderEpoch, r.PartitionEpoch = int32(c.leaderRacks.Order(isr)[0]), int8(metadata.Recovered), int32(c.pairing.state().FirstLeaderEpoch), 0
	if c.Image().MetadataVersion().Facts().DirectoryAssignmentSupported {
		r.Directories = make([]kafka.DirectoryID, len(replicas))
		for i, b := range replicas {
			r.Directories[i] = c.defaultDir(b)
		}
	}
	return c.version(r)
}

// activeOf returns the replicas on brokers that may be in an ISR.
func (c *Controller) activeOf(replicas []kafka.BrokerID) []kafka.BrokerID {
	var out []kafka.BrokerID
	for _, id := range replicas {
		if c.active(id) {
			out = append(out, id)
		}
	}
	return out
}

// setError sets a response's error fields.
func setError(code *int16, message **string, err error) {
	*code, *message = kerr.Code(err), kerr.Message(err)
	if *code == kerr.ThrottlingQuotaExceeded.Code {
		*message = nil // like Kafka
	}
}
