package fetchloop

import (
	"context"
	"fmt"
	"hash/maphash"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/transport/peer"
)

// Options configures a Loop.
type Options struct {
	ID     kafka.BrokerID
	Client *peer.Client
	// Endpoint returns the address of a broker's inter-broker listener in the latest metadata, or
	// false if there is none.
	Endpoint func(kafka.BrokerID) (peer.Endpoint, bool)
	// BrokerEpoch returns the epoch of this broker's registration, or -1 before the registration.
	BrokerEpoch func() kafka.BrokerEpoch
	// Version returns the highest version of Fetch that the cluster's metadata.version allows.
	Version func() int16
	// Answered, if not nil, is called for each response from a leader, and with the error that ends
	// a connection to it.
	Answered func(leader kafka.BrokerID, err error)
	// SkipUploaded returns follower.fetch.last.tiered.offset.enable. Nil means false.
	SkipUploaded func() bool
	Log          *slog.Logger

	Fetchers       int           // for each leader and log directory
	MaxWait        time.Duration // replica.fetch.wait.max.ms
	MinBytes       int32         // replica.fetch.min.bytes
	MaxBytes       int32         // replica.fetch.response.max.bytes
	PartitionBytes int32         // replica.fetch.max.bytes
	GrowWindows    bool          // a partition that lags may ask for more than PartitionBytes
	Backoff        time.Duration // replica.fetch.backoff.ms
	Timeout        time.Duration // replica.socket.timeout.ms
}

// Loop copies all partitions that this broker follows. Its methods are safe for concurrent use.
type Loop struct {
	opts Options
	ctx  context.Context // cancelled by Stop
	stop context.CancelFunc
	wait sync.WaitGroup
	seed maphash.Seed
	// truncations contains a token for each truncation that is running.
	truncations chan struct{}

	mu       sync.Mutex // guards the fields below
	count    int        // fetchers per leader, log directory and lane
	fetchers map[fetcherID]*fetcher
	of       map[*replica.Replica]*fetcher
}

// maxTruncations limits the logs that are truncated at the same time. Their syncs can share a
// commit of the file system's journal, but each needs a thread and open files.
const maxTruncations = 8

type fetcherID struct {
	leader kafka.BrokerID
	dir    *storage.Dir // a slow disk must not hold up the partitions on the others
	index  int
	lane   Lane
}

// New returns a Loop without any replicas.
func New(o Options) *Loop {
	l := &Loop{opts: o, seed: maphash.MakeSeed(), count: max(o.Fetchers, 1), fetchers: make(map[fetcherID]*fetcher), of: make(map[*replica.Replica]*fetcher)}
	l.truncations = make(chan struct{}, maxTruncations)
	l.ctx, l.stop = context.WithCancel(context.Background())
	return l
}

// Update must be called after a replica's role has changed. Without blocking, it assigns the
// replica to the right fetcher or removes it from its current one.
func (l *Loop) Update(r *replica.Replica) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.updateLocked(r)
}

func (l *Loop) updateAll(replicas []*replica.Replica) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range replicas {
		l.updateLocked(r)
	}
}

func (l *Loop) updateLocked(r *replica.Replica) {
	before := l.of[r]
	if before != nil && before.id.lane == CatchUp {
		before.catchingUp.Add(-1)
	}
	p, ok := r.Position()
	if !ok || l.ctx.Err() != nil {
		if before != nil {
			delete(l.of, r)
			before.update(r)
		}
		return
	}
	index := int(maphash.Comparable(l.seed, r.Partition()) % uint64(l.count))
	f := l.fetcherLocked(fetcherID{p.Leader, r.Log().Dir(), index, LaneOf(r)})
	if f.id.lane == CatchUp {
		f.catchingUp.Add(1)
	}
	if before != nil && before != f {
		before.update(r)
	}
	l.of[r] = f
	f.update(r)
}

// fetcherLocked returns a fetcher, and starts it if it is new.
func (l *Loop) fetcherLocked(id fetcherID) *fetcher {
	if f := l.fetchers[id]; f != nil {
		return f
	}
	f := newFetcher(l, id)
	if id.lane == CatchUp {
		f.catchingUp = l.fetcherLocked(fetcherID{id.leader, id.dir, id.index, InSync}).catchingUp
	}
	l.fetchers[id] = f
	l.wait.Go(f.run)
	return f
}

// retire forgets a fetcher without replicas, unless it has just been given one. A fetcher of the
// lane InSync outlives its twin, because they share a counter.
func (l *Loop) retire(f *fetcher) (retired bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	twin := fetcherID{f.id.leader, f.id.dir, f.id.index, CatchUp}
	if f.hasChanges() || (f.id.lane == InSync && l.fetchers[twin] != nil) {
		return false
	}
	delete(l.fetchers, f.id)
	return true
}

// maxDefaultFetchers can copy about 2 GB/s from one leader.
const maxDefaultFetchers = 4

// DefaultFetchers returns the number to use if num.replica.fetchers is not set. It aims at one
// fetcher for every two processors in total. A large cluster has those with one for each leader, so
// it needs no more connections and fetch sessions than Kafka.
func DefaultFetchers(processors, brokers, logDirs int) int {
	sources := max(brokers-1, 1) * max(logDirs, 1)
	return min(max(processors/2/sources, 1), maxDefaultFetchers)
}

// SetFetchers changes Options.Fetchers.
func (l *Loop) SetFetchers(n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	n = max(n, 1)
	if n == l.count {
		return
	}
	l.count = n
	for r := range l.of {
		l.updateLocked(r)
	}
}

// Stats describes a fetcher, for metrics.
type Stats struct {
	Leader         kafka.BrokerID
	Name           string // as Kafka calls the thread
	Fetches, Bytes int64
	Failing        int64 // partitions with a lasting error
}

// Stats describes the fetchers that have replicas, in no particular order. Kafka's names have no
// place for the log directory and the lane, so fetchers that differ only in those are added up.
func (l *Loop) Stats() []Stats {
	l.mu.Lock()
	defer l.mu.Unlock()
	seen, byName := make(map[*fetcher]bool), make(map[string]Stats)
	for _, f := range l.of {
		if seen[f] {
			continue
		}
		seen[f] = true
		name := fmt.Sprintf("ReplicaFetcherThread-%d-%d", f.id.index, f.id.leader)
		s := byName[name]
		s.Leader, s.Name = f.id.leader, name
		s.Fetches += f.fetches.Load()
		s.Bytes += f.bytes.Load()
		s.Failing += f.copier.failing.Load()
		byName[name] = s
	}
	return slices.Collect(maps.Values(byName))
}

// MinRate returns the responses per second of the slowest fetcher that has replicas, or 0. It
// leaves out the lane CatchUp, which a throttle may stop, unless there is no other.
func (l *Loop) MinRate(now time.Time) float64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	seen, rates := make(map[*fetcher]bool), make(map[Lane][]float64)
	for _, f := range l.of {
		if !seen[f] {
			seen[f] = true
			rates[f.id.lane] = append(rates[f.id.lane], f.responses.Read(now).PerSecond)
		}
	}
	for _, lane := range []Lane{InSync, CatchUp} {
		if len(rates[lane]) > 0 {
			return slices.Min(rates[lane])
		}
	}
	return 0
}

// fetches reports whether a replica is assigned to f.
func (l *Loop) fetches(f *fetcher, r *replica.Replica) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.of[r] == f
}

// Stop stops all fetchers and waits for them.
func (l *Loop) Stop() {
	l.Cancel()
	l.wait.Wait()
}

// Cancel stops all fetchers for good, without waiting for them.
func (l *Loop) Cancel() {
	l.stop()
	l.mu.Lock()
	for _, f := range l.fetchers {
		f.interrupt()
	}
	l.mu.Unlock()
}
