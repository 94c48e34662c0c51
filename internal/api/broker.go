package api

import (
	"math"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/insight/isrchanges"
	"github.com/highwater/highwater/internal/insight/meter"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/quota/admission"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// Broker contains the dependencies of the handlers on broker listeners. Its functions don't block.
type Broker struct {
	ID        kafka.BrokerID
	ClusterID string
	Replicas  func() *replica.Set
	Image     func() *metadata.Image
	Config    func() *config.Broker
	// CheckSecurity returns an error if the node could not use the certificates or logins of a new
	// configuration. It reads files, and may be nil.
	CheckSecurity func(*config.Broker) error
	RefusedStores RefusedStores // may be nil
	Observe       Observe
	// HiddenBrokers, if not nil, returns the brokers that Metadata leaves out because they seem to
	// have failed. Clients that need their racks still see them; see listed.
	HiddenBrokers func() []kafka.BrokerID
	ISRChanges    func(isrchanges.Query) isrchanges.Page // may be nil
	// Hints may be nil, unless ApiVersions calls Greet.
	Hints *Hints

	// Ask sends a request to the active controller.
	Ask Ask
	// AutoCreate asks the controller to create the topics that a client needs. The controller
	// checks the permissions and quota of client, or those of this broker if client is nil.
	AutoCreate func(client *rpc.Request, names []string)
	// AwaitTopics calls done once each of the distinct names is in Image, or its creation has
	// failed. done must not block. If AwaitTopics is nil, no request waits for a new topic.
	AwaitTopics func(names []string, done func()) (cancel func())
	// ProducerID calls done with an unused producer ID, either immediately or after the controller
	// has sent a new block of IDs.
	ProducerID func(done func(kafka.ProducerID, error))
	Loggers    Loggers
	BackUp     BackUp
	History    ReadHistory // may be nil
	// Journal may be nil. Otherwise Voters must return the quorum's voters, except this node.
	Journal Journal
	Voters  func() []Voter
	// Revive begins to revive a log directory, or reports on that. It doesn't block.
	Revive func(repair.Revive) repair.Revival
	// AfterMetadata calls done once this broker has applied all metadata that it has received. It
	// may be nil.
	AfterMetadata func(done func())
	// AskTransaction is called before the first batch of a transaction is appended.
	AskTransaction AskTransaction
	// CoordinatorPartition returns the partition of an internal topic that holds a key's state.
	CoordinatorPartition func(t *metadata.Topic, key string) int32
	// ShareStates reaches the share coordinators.
	ShareStates ShareStates
	// Authorize is called before each operation. nil allows everything.
	Authorize Authorize

	// OutOfFiles reports whether more log files are in use than the logs may keep open. It may be
	// nil.
	OutOfFiles func() bool
	// Memory is nil if there is only one log directory.
	Memory MemoryShares
	// Clients is the table of what each client does. It may be nil.
	Clients *meter.Clients
	// Gates may be nil.
	Gates *admission.Gates
	// MemoryShortage reports the waits for queued.max.request.bytes, if they matter. It may be nil.
	MemoryShortage func() (admission.MemoryShortage, bool)
	// ConversionShortage is the same for the memory of conversions for old consumers.
	ConversionShortage func() (admission.MemoryShortage, bool)
	// FileSystemOf returns a log directory's part of balance.DirFacts. It may be nil.
	FileSystemOf func(dir string) (device uint64, withheld int64)
	// Durability answers doctor's question about syncs. It may be nil.
	Durability func() extension.DurabilityReport
	// Uncleanable returns the errors that have stopped the compaction of logs. It may be nil.
	Uncleanable func() map[kafka.TopicPartition]error
	// A conversion for an old client may unpack UsualUnpacked bytes at once, or MaxUnpacked in the
	// turn for large ones. 0 leaves the limit to package record.
	UsualUnpacked, MaxUnpacked int
	// RemoteTimeouts may be nil without tiered storage.
	RemoteTimeouts *RemoteTimeouts

	// Random returns a random number from 0 to n-1. It may be called from any goroutine.
	Random func(n int) int

	Sessions *Sessions // incremental fetch sessions
	Limits   Limits
	Quotas   *Quotas
	// Rolling, if not nil, reports whether highwater roll is running.
	Rolling func() bool
	// Pair may be nil, unless the routes are Signposted.
	Pair Pair
}

// MemoryShares limits the memory of the requests that wait for each log directory. Take returns
// false if the directory has used up its share and has stalled.
type MemoryShares interface {
	Take(dir string, bytes int) bool
	Free(dir string, bytes int)
}

// Limits contains limits on requests, named as in server.properties.
type Limits struct {
	FetchMaxBytes           int // fetch.max.bytes
	MaxRequestPartitionSize int // max.request.partition.size.limit
	AutoCreateTopicsEnable  bool
	RequestTimeout          time.Duration // request.timeout.ms: how long to search for a controller
	RackAware               bool          // consumers may read from a replica in their rack
}

// noOperations is sent in place of the authorized operations if the client didn't request them.
const noOperations = math.MinInt32

// Operations that exist for each resource type. The bits are numbered like Kafka's AclOperation.
// Without an authorizer, all of them are allowed.
const (
	topicOperations   = 1<<3 | 1<<4 | 1<<5 | 1<<6 | 1<<7 | 1<<8 | 1<<10 | 1<<11
	groupOperations   = 1<<3 | 1<<6 | 1<<8 | 1<<10 | 1<<11
	clusterOperations = 1<<5 | 1<<7 | 1<<8 | 1<<9 | 1<<10 | 1<<11 | 1<<12
)

// alive returns the brokers to show to clients.
func (b *Broker) alive(image *metadata.Image) (brokers []*metadata.Broker) {
	var unlisted []kafka.BrokerID
	if b.HiddenBrokers != nil {
		unlisted = b.HiddenBrokers()
	}
	for n := range image.Brokers() {
		if !n.Fenced && !slices.Contains(unlisted, n.ID) {
			brokers = append(brokers, n)
		}
	}
	return brokers
}

// anyBroker returns the node reported to clients as the controller. As in Kafka, it is a random
// live broker, which forwards requests to the real controller (KIP-590). It is -1 if no broker is
// alive.
func (b *Broker) anyBroker(alive []*metadata.Broker) int32 {
	if len(alive) == 0 {
		return -1
	}
	return int32(alive[b.Random(len(alive))].ID)
}

// offline returns the replicas that can't serve a listener's clients, because their broker is
// fenced, unknown or lacks that listener, or because their directory has failed.
func offline(image *metadata.Image, listener string, p *metadata.Partition) []int32 {
	out := []int32{}
	for _, id := range p.Replicas {
		b := image.Broker(id)
		if b != nil && !b.Fenced && b.HasDirectory(p.Directory(id)) {
			if _, ok := b.Endpoint(listener); ok {
				continue
			}
		}
		out = append(out, int32(id))
	}
	return out
}
