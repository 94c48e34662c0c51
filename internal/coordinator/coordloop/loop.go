package coordloop

import (
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/backoff"
	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/insight/meter"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/replica"
)

// Loop runs this broker's shards of one coordinator. Create it with New, and call Update for each
// change of the topic's replicas and MetadataChanged for each image. Finally, call Stop.
type Loop[S coordinator.Shard] struct {
	// LoadTimes has the milliseconds for loading each shard, including the wait for its turn.
	LoadTimes meter.Window
	// Queued is the time until a shard turns to a request. Processing is the time for its decision.
	Queued, Processing meter.Histogram

	opts Options[S]
	// loading limits the number of shards that load their log concurrently because each needs a
	// buffer.
	loading chan struct{}
	layout  atomic.Pointer[layout]
	running sync.WaitGroup

	mu      sync.RWMutex
	stopped bool
	image   *metadata.Image
	byID    map[int32]*shardLoop[S]
}

// layout is the number of partitions over which the names are spread, and the topic that had them.
type layout struct {
	topic      kafka.TopicID
	partitions int32
}

// New returns a Loop without shards. partitions is the number of partitions with which the topic
// will be created, and threads the number of shards that may be loaded concurrently.
func New[S coordinator.Shard](o Options[S], partitions int32, threads int) *Loop[S] {
	l := &Loop[S]{opts: o, loading: make(chan struct{}, threads), byID: map[int32]*shardLoop[S]{}, image: metadata.Empty()}
	l.layout.Store(&layout{partitions: partitions})
	return l
}

// Partition returns the partition whose shard contains a group or a transactional id.
func (l *Loop[S]) Partition(name string) int32 {
	return kafka.CoordinatorPartition(name, l.layout.Load().partitions)
}

// PartitionIn is like Partition for a caller whose metadata contains the topic, and may be newer
// than the Loop's.
func (l *Loop[S]) PartitionIn(t *metadata.Topic, name string) int32 {
	return kafka.CoordinatorPartition(name, l.partitions(t))
}

// partitions returns the number of partitions that the topic had when this process first saw it.
// Kafka's controller can add more. Using those would move most names away from their state, and
// Kafka's brokers don't use them either until they restart.
func (l *Loop[S]) partitions(t *metadata.Topic) int32 {
	if old := l.layout.Load(); old.topic != t.ID {
		l.layout.CompareAndSwap(old, &layout{t.ID, int32(t.Len())})
	}
	return l.layout.Load().partitions
}

// Led returns the partitions whose shard is on this broker, in ascending order. This includes
// shards that are still being loaded, but not those whose log could not be read: they would make
// each list of groups or transactions fail until somebody repairs them.
func (l *Loop[S]) Led() []int32 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	ids := make([]int32, 0, len(l.byID))
	for id, s := range l.byID {
		if !s.unreadable.Load() {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// Stats has the number of shards in each state, and of the events that wait for them.
type Stats struct{ Loading, Active, Failed, Queued int64 }

// Stats returns the current numbers. It doesn't wait for the work of a shard.
func (l *Loop[S]) Stats() (stats Stats) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for _, s := range l.byID {
		s.mu.Lock()
		switch {
		case s.unreadable.Load():
			stats.Failed++
		case s.loaded:
			stats.Active++
		default:
			stats.Loading++
		}
		stats.Queued += int64(len(s.inbox))
		s.mu.Unlock()
	}
	return stats
}

// Do runs op on a partition's shard. done is called exactly once, either when the shard's response
// is committed or with an error. It must not block. It may be called before Do returns.
func (l *Loop[S]) Do(partition int32, op Operation[S], done Done) {
	l.mu.RLock()
	s := l.byID[partition]
	l.mu.RUnlock()
	if s == nil {
		done(nil, kerr.NotCoordinator)
		return
	}
	if err := s.add(event[S]{op: op, done: done, arrived: time.Now()}); err != nil {
		done(nil, err)
	}
}

// Update starts or ends a partition's shard, depending on whether this broker leads the partition.
// It doesn't wait for the shard, so it may be called while the replica changes. A new shard doesn't
// serve requests until the next call to MetadataChanged, because its metadata could otherwise be
// older than its predecessor's. It might, for example, mistake a new topic for a deleted one and
// end a transaction without writing a marker there.
func (l *Loop[S]) Update(at *replica.Replica) {
	id := at.Partition().Partition
	leads, since := at.LeadsSince()
	l.mu.Lock()
	defer l.mu.Unlock()
	old := l.byID[id]
	if old != nil && leads && old.runner.at == at && old.runner.since == since {
		return
	}
	if old != nil {
		old.end()
		delete(l.byID, id)
	}
	if !leads || l.stopped {
		return
	}
	s := &shardLoop[S]{loop: l, runner: NewRunner(&l.opts, at, since), wake: make(chan struct{}, 1)}
	l.byID[id] = s
	l.running.Add(1)
	go s.run()
}

// MetadataChanged passes a new image to all shards.
func (l *Loop[S]) MetadataChanged(image *metadata.Image, changes *metadata.Changes) {
	if t := image.Topic(l.opts.Topic); t != nil {
		l.partitions(t)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.image = image
	for _, s := range l.byID { // in any order because the shards are independent
		s.metadataChanged(image, changes)
	}
}

// Stop ends all shards. Pending requests get NOT_COORDINATOR.
func (l *Loop[S]) Stop() {
	l.mu.Lock()
	l.stopped = true
	for id, s := range l.byID { // in any order because the shards are independent
		s.end()
		delete(l.byID, id)
	}
	l.mu.Unlock()
	l.running.Wait()
}

// event is an input for a shard: a request or a new image.
type event[S coordinator.Shard] struct {
	op      Operation[S]
	done    Done
	arrived time.Time // of a request
	image   *metadata.Image
	changes *metadata.Changes
}

// shardLoop runs one Runner in a goroutine.
type shardLoop[S coordinator.Shard] struct {
	loop   *Loop[S]
	runner *Runner[S]
	wake   chan struct{} // capacity 1: there are events, the high watermark has advanced, or the shard has ended
	began  time.Time     // start of the last load
	unread int           // number of loads begun since the log was last read to its end
	// unreadable is set from a load that has failed until one succeeds.
	unreadable atomic.Bool

	mu     sync.Mutex
	ended  bool
	led    bool // whether there is an image in which this broker leads the partition
	loaded bool
	inbox  []event[S]
}

// add queues a request and returns an error if the shard can't accept it.
func (s *shardLoop[S]) add(e event[S]) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.ended:
		return kerr.NotCoordinator
	case !s.loaded:
		return kerr.CoordinatorLoadInProgress
	}
	s.inbox = append(s.inbox, e)
	s.signal()
	return nil
}

func (s *shardLoop[S]) metadataChanged(image *metadata.Image, changes *metadata.Changes) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.led = true
	if s.loaded && !s.ended { // a shard that is being loaded gets the latest image at the end
		s.inbox = append(s.inbox, event[S]{image: image, changes: changes})
	}
	s.signal()
}

// end makes the goroutine exit soon.
func (s *shardLoop[S]) end() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ended = true
	s.signal()
}

func (s *shardLoop[S]) signal() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// take returns the queued events. running is false if the shard must end.
func (s *shardLoop[S]) take(reuse []event[S]) (events []event[S], running bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(reuse)
	events, s.inbox = s.inbox, reuse[:0]
	return events, !s.ended
}

func (s *shardLoop[S]) run() {
	defer s.loop.running.Done()
	watch := &replica.Watch{Notify: s.signal}
	s.runner.at.Watch(watch)
	defer watch.Unwatch()

	err := s.guard(s.load)
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	var events []event[S]
	for {
		if errors.Is(err, ErrEnded) {
			break
		}
		if err != nil {
			err = s.guard(func() error { return s.reload(events, err) })
			continue
		}
		err = s.guard(func() error {
			s.sleep(timer)
			var running bool
			if events, running = s.take(events); !running {
				return ErrEnded
			}
			return s.turn(events)
		})
	}
	s.finish(events)
}

// guard calls f, and turns a panic into an error after which the shard is loaded again. The
// request that caused the panic fails. Other shards don't notice anything.
func (s *shardLoop[S]) guard(f func() error) (err error) {
	defer func() {
		p := recover()
		if p == nil {
			return
		}
		s.runner.log.Error("coordinator failed because of a bug; loading it again", "panic", p, "stack", string(debug.Stack()))
		s.runner.reply(coordinator.Reply{To: s.runner.running, Err: kerr.UnknownServerError})
		err = ErrReload
		if s.unread > 0 {
			err = fmt.Errorf("panic: %v", p) // the log itself causes it, so wait longer each time
		}
	}()
	return f()
}

// sleep waits until there may be something to do.
func (s *shardLoop[S]) sleep(timer *time.Timer) {
	if due := s.runner.Deadline(); due.IsZero() {
		timer.Stop()
	} else {
		timer.Reset(time.Until(due))
	}
	select {
	case <-s.wake:
	case <-timer.C:
	}
}

// turn processes the queued events and all resulting work. It clears each event that the runner has
// accepted.
func (s *shardLoop[S]) turn(events []event[S]) error {
	for i := range events {
		e := events[i]
		events[i] = event[S]{}
		now := time.Now()
		var err error
		if e.op != nil {
			err = s.runner.Do(now, e.op, e.done)
			s.loop.Queued.Add(now.Sub(e.arrived), 1)
			s.loop.Processing.Add(time.Since(now), 1)
		} else {
			err = s.runner.MetadataChanged(now, e.image, e.changes)
		}
		if err != nil {
			return err
		}
	}
	return s.runner.Turn(time.Now())
}

// load loads the shard and then allows requests.
func (s *shardLoop[S]) load() error {
	s.began, s.unread = time.Now(), s.unread+1
	s.loop.loading <- struct{}{}
	defer func() { <-s.loop.loading }()
	for {
		s.mu.Lock()
		ended := s.ended
		s.mu.Unlock()
		if ended {
			return ErrEnded
		}
		done, err := s.runner.Load(time.Now())
		if err != nil {
			return err
		}
		if done {
			break
		}
	}
	s.loop.LoadTimes.AddTime(time.Now(), s.began)
	s.unread = 0
	s.unreadable.Store(false)
	if !s.waitForImage() {
		return ErrEnded
	}
	// No image may arrive between the one passed to the shard now and its first event.
	s.loop.mu.RLock()
	image := s.loop.image
	s.mu.Lock()
	s.loaded = true
	s.mu.Unlock()
	s.loop.mu.RUnlock()
	if err := s.runner.Start(time.Now(), image); err != nil {
		return err
	}
	return s.runner.Turn(time.Now())
}

// waitForImage waits for an image in which this broker leads the partition. It returns false if the
// shard has ended.
func (s *shardLoop[S]) waitForImage() bool {
	for {
		s.mu.Lock()
		led, ended := s.led, s.ended
		s.mu.Unlock()
		if ended || led {
			return !ended
		}
		<-s.wake
	}
}

// reload reloads the shard because its state may differ from the log or because the log could not
// be read. events contains the events that haven't been processed yet.
func (s *shardLoop[S]) reload(events []event[S], cause error) error {
	s.mu.Lock()
	s.loaded = false
	inbox := s.inbox
	s.inbox = nil
	s.mu.Unlock()
	answer(events, kerr.NotCoordinator)
	answer(inbox, kerr.NotCoordinator)
	s.runner.End(kerr.NotCoordinator)
	s.runner.Reset()
	if !errors.Is(cause, ErrReload) {
		s.unreadable.Store(true)
		pause := reloadBackoff.Pause(s.unread - 1)
		s.runner.log.Error("could not load coordinator; its clients have to wait", "error", cause, "retryIn", pause)
		s.pause(pause)
	} else if time.Since(s.began) < reloadBackoff.First {
		s.pause(reloadBackoff.First) // it may fail again for the same reason
	}
	return s.load()
}

// reloadBackoff prevents a shard that fails repeatedly from constantly rereading its log. The
// values are guesses.
var reloadBackoff = backoff.Backoff{First: time.Second, Max: time.Minute}

// pause sleeps for d, or until the shard ends.
func (s *shardLoop[S]) pause(d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	for {
		s.mu.Lock()
		ended := s.ended
		s.mu.Unlock()
		if ended {
			return
		}
		select {
		case <-t.C:
			return
		case <-s.wake:
		}
	}
}

// finish responds to all pending requests with an error.
func (s *shardLoop[S]) finish(events []event[S]) {
	s.mu.Lock()
	s.ended = true
	inbox := s.inbox
	s.inbox = nil
	s.mu.Unlock()
	answer(events, kerr.NotCoordinator)
	answer(inbox, kerr.NotCoordinator)
	s.runner.End(kerr.NotCoordinator)
	s.runner.log.Info("unloaded coordinator")
}

// answer responds to all requests in events with err and clears events.
func answer[S coordinator.Shard](events []event[S], err error) {
	for i := range events {
		done := events[i].done
		events[i] = (event[S]{})
		if done != nil { // first, so that a panic in done can't repeat
			done(nil, err)
		}
	}
}
