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
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/placement"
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
func (s *Set) WithoutDir(d *Dir) []kafka.TopicIDPartition {
	s.changing.Lock()
	defer s.changing.Unlock()
	return s.dirs.MayReturnWith(s.Image(), d, s.served())
}

// maxWaiting limits the partitions that a Revival names.
const maxWaiting = 1000

// Revive puts d in the place of the offline directory with the same name. Its logs must be open,
// except for the refused ones. withoutDir is the result of WithoutDir. The image must show those
// replicas as lost, and d as registered. Like Start, Revive deletes no log.
func (s *Set) Revive(now time.Time, d *Dir, refused map[kafka.TopicPartition]error, withoutDir []kafka.TopicIDPartition) (v repair.Revival) {
	s.changing.Lock()
	defer s.changing.Unlock()
	image := s.Image()
	s.retireDir(d.Name)
	s.keepFound(d)
	s.dirs.SortOut(image, d, refused, s.served())
	s.dirs.Replace(d)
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
		empty := s.dirs.ReturnWith(tp, d)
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
		switch why := s.dirs.StrayBecause(image, l); {
		case why != nil:
			s.dirs.MarkStray("future replica", d, l, why)
		case d.Log(l.Partition()) != nil || movesElsewhere:
			s.dirs.MarkStray("future replica", d, l, placement.ErrElsewhere)
		case r != nil && r.role.Load().offline == nil && !s.ledger.Doubts(r.key()):
			s.resumeMove(r)
		}
	}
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
		if s.dirs.Of(r.Log()).Name == name {
			s.retire(r)
		}
	}
	s.dirs.PruneBroken()
}

// waitsBecause returns why a returning replica neither follows a leader nor can be elected, or "".
func (s *Set) waitsBecause(tp kafka.TopicPartition, key kafka.TopicIDPartition, p *metadata.Partition) string {
	broken, absent := s.dirs.WhyOffline(tp)
	switch missing := placement.IsDirMissing(absent); {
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
