package placement

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/log/disk"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
)

// Candidates returns the directories in which a new replica of tp may be created, in order of
// preference.
//
// If a replica belongs to a directory that isn't online, it must not be created elsewhere, because
// all of its records may be there (KIP-858). The same applies if the directory is missing from
// log.dirs, unless another broker has the records. Kafka creates an empty log in that case.
func (s *Dirs) Candidates(tp kafka.TopicPartition, p *metadata.Partition) ([]*Dir, error) {
	want := p.Directory(s.opts.ID)
	named := slices.IndexFunc(s.All(), func(d *Dir) bool { return !want.IsReserved() && d.ID == want && d.Online() })
	if err := s.CheckAllOnline(); err != nil && named < 0 && want != kafka.DirUnassigned {
		return nil, err
	}
	if err := s.CheckPresent(want); err != nil && !Replaceable(p, s.opts.ID) && !p.Incomplete(s.opts.ID) {
		return nil, err
	}
	if d := s.preferred[tp]; d != nil && d.Online() {
		return []*Dir{d}, nil
	}
	if named >= 0 {
		return []*Dir{s.All()[named]}, nil
	}
	var out []*Dir
	for _, d := range s.All() {
		if d.Online() {
			out = append(out, d)
		}
	}
	if len(out) > 1 {
		out = slices.DeleteFunc(out, s.Cordoned)
		type rank struct{ unfit, logs int }
		ranks := make(map[*Dir]rank, len(out))
		for _, d := range out {
			ranks[d] = rank{s.unfitness(d), d.Count()}
		}
		slices.SortStableFunc(out, func(a, b *Dir) int {
			return cmp.Or(cmp.Compare(ranks[a].unfit, ranks[b].unfit), cmp.Compare(ranks[a].logs, ranks[b].logs))
		})
	}
	if len(out) == 0 {
		return nil, errors.New("no log directory accepts new replicas")
	}
	return out, nil
}

// unfitness is 0 for a directory that is well and has free space. It grows in steps, so that the
// directories of one nearly full disk still take turns.
func (s *Dirs) unfitness(d *Dir) int {
	if d.Space().Full() || !s.opts.TakesChanges(d) {
		return math.MaxInt
	}
	const step = 5 // percent
	return int(max(math.Ceil((d.Space().UsedPercent()-disk.NearlyFull)/step), 0))
}

// Replaceable reports whether broker id's replica can be copied from another broker, making an
// empty log harmless.
func Replaceable(p *metadata.Partition, id kafka.BrokerID) bool {
	return p.Leader != kafka.NoBroker && p.Leader != id && !slices.Contains(p.ISR, id)
}

// Create creates a log in the directory it belongs to. If there are multiple candidates, it tries
// the next one after a failure.
func (s *Dirs) Create(now time.Time, tp kafka.TopicPartition, id kafka.TopicID, p *metadata.Partition, c storage.Config) (*storage.Log, error) {
	dirs, err := s.Candidates(tp, p)
	for _, d := range dirs {
		var log *storage.Log
		if log, err = d.Create(tp, id, c, now); err == nil {
			delete(s.preferred, tp)
			if had, incomplete := extension.IncompleteEnd(p.Directory(s.opts.ID)); incomplete {
				_ = log.Health().MarkEndMissing(max(had, 1)) // an error takes the directory offline
			} else if s.isAdded(d, tp, p) {
				_ = log.Health().AcceptEnd() // a checkpoint may still list the replica that was moved away
			}
			if was := p.Directory(s.opts.ID); s.Lacks(was) && was != kafka.DirLost && !p.Incomplete(s.opts.ID) {
				s.replaced = append(s.replaced, tp)
			}
			return log, nil
		}
	}
	return nil, err
}

// isAdded reports whether a reassignment has added this broker's replica, which can't lead yet. A
// further reassignment takes it out of Adding, and then only its deleted log shows that it left.
func (s *Dirs) isAdded(d *Dir, tp kafka.TopicPartition, p *metadata.Partition) bool {
	added := slices.Contains(p.Adding, s.opts.ID) || d.Missing().WasDeleted(tp)
	return added && !slices.Contains(slices.Concat(p.ISR, p.ELR, p.LastKnownELR), s.opts.ID)
}

// maxPreferred limits the number of directories remembered for partitions that don't exist here
// yet. The value is a guess, far above what any tool requests.
const maxPreferred = 100_000

// Prefer remembers an operator's choice of the directory for a partition that isn't here yet.
func (s *Dirs) Prefer(tp kafka.TopicPartition, d *Dir) {
	if len(s.preferred) < maxPreferred {
		s.preferred[tp] = d
	}
}
