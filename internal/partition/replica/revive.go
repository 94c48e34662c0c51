package replica

// A failed log directory can return while the broker runs. Its logs may have lost their unsynced
// tails, or be gone. After a crash, a new broker epoch tells the controller so. But that would
// take the other directories' replicas out of their ISRs too, and a broker that registers again in
// the same epoch is trusted as before. So the replicas return one by one:
//
//  1. The broker reports them as lost. They leave the ISRs, and no controller elects them.
//     Highwater's begins a leader epoch, which fences their earlier fetches.
//  2. It registers again, with the directory. Highwater's controller takes the lost replicas out of
//     the ELRs. Kafka's controller and older ones don't.
//  3. Revive lets them follow, on probation; see candidacy/probation.go.

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/repair"
)

// HasUnprovenELR reports whether a replica on probation is still an eligible leader. The next
// process would report its directory. So the controller must not take this shutdown for a clean
// one.
func (s *Set) HasUnprovenELR() bool {
	s.changing.Lock()
	defer s.changing.Unlock()
	return s.ledger.HasUnprovenELR(s.Image(), s.opts.ID)
}

// WithoutDir returns the replicas that may return with d, because no online directory has them.
// They must be reported as lost before the controller learns of d.
//
// It leaves out those that may be in another offline directory. They would leave the ELR, although
// they can't take part in an election yet.
func (s *Set) WithoutDir(d *Dir) (keys []kafka.TopicIDPartition) {
	s.changing.Lock()
	defer s.changing.Unlock()
	alone := !slices.ContainsFunc(s.offlineDirs(), func(name string) bool { return name != d.Name })
	for t := range s.Image().Topics() {
		for id, p := range t.Partitions() {
			if !p.HasReplica(s.opts.ID) {
				continue
			}
			dir := p.Directory(s.opts.ID)
			noOtherCandidate := alone && dir != kafka.DirUnassigned
			withoutDir := dir == d.ID || dir == kafka.DirLost || noOtherCandidate
			if i := slices.IndexFunc(s.Dirs(), func(o *Dir) bool { return o.ID == dir }); i >= 0 {
				withoutDir = s.Dirs()[i].Name == d.Name
			}
			if r, _ := s.LookupID(t.ID, id); r != nil {
				in := s.dirOf(r.Log())
				withoutDir = !in.online() && (in.Name == d.Name || dir == d.ID)
			} else if !withoutDir {
				_, withoutDir = d.OfflineTopicID(kafka.TopicPartition{Topic: t.Name, Partition: id})
			}
			if withoutDir {
				keys = append(keys, kafka.TopicIDPartition{TopicID: t.ID, Partition: id})
			}
		}
	}
	return keys
}

// maxWaiting limits the partitions that a Revival names.
const maxWaiting = 1000

var errElsewhere = errors.New("the replica is in another log directory now")

// Revive puts d in the place of the offline directory with the same name. Its logs must be open,
// except for the refused ones. withoutDir is the result of WithoutDir. The image must show those
// replicas as lost, and d as registered. Like Start, Revive deletes no log.
func (s *Set) Revive(now time.Time, d *Dir, refused map[kafka.TopicPartition]error, withoutDir []kafka.TopicIDPartition) (v repair.Revival) {
	s.changing.Lock()
	defer s.changing.Unlock()
	image := s.Image()
	s.retireDir(d.Name)
	s.keepFound(d)
	s.sortOut(image, d, refused)
	old := s.dirs.Load()
	next := &dirList{slices.Clone(old.open), slices.DeleteFunc(slices.Clone(old.lost), func(name string) bool { return name == d.Name })}
	if i := slices.IndexFunc(next.open, func(o *Dir) bool { return o.Name == d.Name }); i >= 0 {
		next.open[i] = d
	} else {
		next.open = append(next.open, d)
	}
	s.dirs.Store(next)
	s.reviveFutures(image, d)
	s.starting = true
	defer func() { s.starting = false }()
	for _, key := range withoutDir {
		t := image.TopicByID(key.TopicID)
		if t == nil {
			continue
		}
		tp := kafka.TopicPartition{Topic: t.Name, Partition: key.Partition}
		p, _ := t.Partition(key.Partition)
		if r, _ := s.LookupID(key.TopicID, key.Partition); r != nil || !p.HasReplica(s.opts.ID) {
			continue
		}
		empty := s.currentLog(tp) == nil && !s.isBroken(tp)
		if empty {
			earlier := s.preferred[tp] // its own disk may have been replaced before this one
			if !s.cordoned(d) && (earlier == nil || !earlier.online()) {
				s.preferred[tp] = d
			}
		} else {
			s.setAbsent(tp, nil)
		}
		s.ledger.BeginProbation(key, empty)
		s.applyTopic(now, image, t, func(yield func(int32, metadata.Partition) bool) { yield(key.Partition, p) })
		switch why := s.waitsBecause(tp, key, &p); {
		case why != "":
			v.Offline++
			if v.Offline <= maxWaiting {
				v.Waiting = append(v.Waiting, fmt.Sprintf("%v: %s", tp, why))
			}
		case empty:
			v.Copying++
		default:
			v.Recovered++
		}
	}
	return v
}

// reviveFutures resumes the moves into a directory that has returned, or sets their logs aside.
func (s *Set) reviveFutures(image *metadata.Image, d *Dir) {
	for _, l := range d.Futures() {
		r, _ := s.Lookup(l.Partition().Topic, l.Partition().Partition)
		movesElsewhere := r != nil && r.movesTo() != nil
		switch why := s.strayBecause(image, l); {
		case why != nil:
			s.markStray("future replica", d, l, why)
		case d.Log(l.Partition()) != nil || movesElsewhere:
			s.markStray("future replica", d, l, errElsewhere)
		case r != nil && r.role.Load().offline == nil && !s.ledger.Doubts(r.key()):
			s.resumeMove(r)
		}
	}
}

func (s *Set) isBroken(tp kafka.TopicPartition) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.broken[tp] != nil
}

// retire forgets a replica that has failed, so that another can take its place. Its files stay, and
// so do the copies of its moves.
func (s *Set) retire(r *Replica) {
	s.leave(r)
	r.stop(kerr.NotLeaderOrFollower)
	s.abandonMove(r)
	for _, c := range r.cancelled {
		c.dir.Drop(c.log) // it is stray already
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cancelled = nil
}

// retireDir forgets the replicas and the refused logs of a failed directory.
func (s *Set) retireDir(name string) {
	s.finishRemovals(func(m *removal) bool { return m.dir.Name == name })
	for _, r := range slices.SortedFunc(slices.Values(s.All()), compareReplicas) {
		if s.dirOf(r.Log()).Name == name {
			s.retire(r)
		}
	}
	for _, tp := range s.brokenPartitions() {
		if !slices.ContainsFunc(s.Dirs(), func(o *Dir) bool { _, exists := o.OfflineTopicID(tp); return o.online() && exists }) {
			s.mu.Lock()
			delete(s.broken, tp)
			s.mu.Unlock()
		}
	}
}

// sortOut sets aside the logs in d that this broker no longer needs, or has in another directory.
func (s *Set) sortOut(image *metadata.Image, d *Dir, refused map[kafka.TopicPartition]error) {
	elsewhere := func(tp kafka.TopicPartition) bool {
		r, _ := s.Lookup(tp.Topic, tp.Partition)
		return r != nil || s.isBroken(tp)
	}
	for _, l := range d.Logs() {
		if why := s.strayBecause(image, l); why != nil {
			s.markStray("partition", d, l, why)
		} else if elsewhere(l.Partition()) {
			s.markStray("partition", d, l, errElsewhere)
		}
	}
	for _, tp := range slices.SortedFunc(maps.Keys(refused), kafka.TopicPartition.Compare) {
		why := errNoTopic
		if t := image.Topic(tp.Topic); t != nil {
			p, _ := t.Partition(tp.Partition)
			switch id, _ := d.OfflineTopicID(tp); {
			case !id.IsZero() && id != t.ID:
				why = errOtherTopic
			case !p.HasReplica(s.opts.ID):
				why = errNoReplica
			case elsewhere(tp):
				why = errElsewhere
			default:
				s.Broken(tp, refused[tp])
				continue
			}
		}
		s.markStrayOffline(d, tp, why)
	}
}

// waitsBecause returns why a returning replica neither follows a leader nor can be elected, or "".
func (s *Set) waitsBecause(tp kafka.TopicPartition, key kafka.TopicIDPartition, p *metadata.Partition) string {
	s.mu.RLock()
	broken, absent := s.broken[tp], s.absent[tp]
	s.mu.RUnlock()
	switch missing := errors.As(absent, new(*missingDirError)); {
	case broken != nil:
		return "its log is damaged; the broker tries to repair it from another replica"
	case missing && len(p.Replicas) == 1:
		return "its only copy is not in the directory; restore the old disk and restart the broker, or start it empty with an unclean election"
	case missing:
		return "it is copied once another replica leads; highwater doctor says why none does"
	case absent != nil:
		return absent.Error()
	case p.Leader == kafka.NoBroker && s.ledger.OnProbation(key):
		return "it may have lost records, and the controller still calls it eligible; start its other replicas, or restart this broker"
	}
	return ""
}
