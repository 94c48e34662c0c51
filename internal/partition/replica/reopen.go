package replica

// A log that damage has taken offline is closed and refused, like one that failed its check at the
// start. Package scrub then repairs its files, and Reopen takes it into service again.

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
)

// failures has the replicas that damage has taken offline. Its lock stands alone.
type failures struct {
	mu       sync.Mutex
	replicas []*Replica
}

func (f *failures) add(r *Replica, why error) {
	if errors.As(why, new(*logfile.CorruptError)) {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.replicas = append(f.replicas, r)
	}
}

func (f *failures) take() (all []*Replica) {
	f.mu.Lock()
	defer f.mu.Unlock()
	all, f.replicas = f.replicas, nil
	return all
}

// RefuseFailed treats the logs of replicas that damage has taken offline as if the start had
// refused them. They can then be reopened.
func (s *Set) RefuseFailed() {
	for _, r := range s.failures.take() {
		s.refuse(r)
	}
}

func (s *Set) refuse(r *Replica) {
	s.changing.Lock()
	defer s.changing.Unlock()
	l, why := r.Log(), r.role.Load().offline
	if r.Stopped() || l.Dir().Err() != nil {
		return
	}
	_ = l.Flush(l.EndOffset()) // unless the log has failed
	// Recovery may truncate what isn't synced, and no new broker epoch would tell the controller.
	p, _ := r.state()
	safe := len(p.Replicas) <= 1 || l.RecoveryPoint() >= l.EndOffset()
	if s.Membership(r.partition).OutOfSync {
		safe = r.fenceFetches(&p)
	}
	if !safe {
		s.failures.add(r, why)
		return
	}
	s.dirs.MarkBroken(r.partition, why)
	s.retire(r)
	l.Dir().RepairQueue().Refuse(l, why)
}

// Reopenable reports whether the log that d has refused is this broker's only one of a replica. It
// also returns the log's configuration.
func (s *Set) Reopenable(d *storage.Dir, p kafka.TopicPartition) (storage.Config, bool) {
	broken := s.dirs.IsBroken(p)
	image := s.Image()
	t := image.Topic(p.Topic)
	if !broken || t == nil || !t.Has(p.Partition) {
		return storage.Config{}, false
	}
	state, _ := t.Partition(p.Partition)
	elsewhere := slices.ContainsFunc(s.Dirs(), func(o *Dir) bool {
		_, exists := o.OfflineTopicID(p)
		return exists != (o.Dir == d)
	})
	return s.opts.Config(image, p.Topic).Log, state.HasReplica(s.opts.ID) && !elsewhere
}

// Reopen calls before, and then takes the log that d has refused into service. It returns
// storage.ErrChanged instead if the log is no longer that of a replica of the topic with this id.
func (s *Set) Reopen(now time.Time, d *storage.Dir, p kafka.TopicPartition, id kafka.TopicID, before func() error) (storage.Recovery, error) {
	s.changing.Lock()
	defer s.changing.Unlock()
	image := s.Image()
	config, ok := s.Reopenable(d, p)
	if !ok || image.Topic(p.Topic).ID != id {
		return storage.Recovery{}, storage.ErrChanged
	}
	t := image.Topic(p.Topic)
	state, _ := t.Partition(p.Partition)
	// A log that has lost its end must not be elected. After a restart, the controller knows that.
	electable := len(state.Replicas) > 1 && !s.Membership(p).Unelectable
	if short, _ := d.EndsEarly(logfile.PartitionDir{Name: p.String(), Partition: p}); short && electable {
		return storage.Recovery{}, errors.New("the log may have lost its end, so it waits until the other replicas can do without it; or restart this node")
	}
	if err := before(); err != nil {
		return storage.Recovery{}, err
	}
	_, found, err := d.RepairQueue().Reopen(p, config, now)
	if err != nil {
		return found, err
	}
	s.dirs.ForgetBroken(p)
	s.applyTopic(now, image, t, func(yield func(int32, metadata.Partition) bool) { yield(p.Partition, state) })
	return found, nil
}
