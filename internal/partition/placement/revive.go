package placement

// These are the decisions about the logs of a failed directory that returns while the broker runs.
// replica/revive.go has the steps.

import (
	"maps"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
)

// MayReturnWith returns the replicas that may return with d, because no online directory has them.
//
// It leaves out those that may be in another offline directory. They would leave the ELR, although
// they can't take part in an election yet.
func (s *Dirs) MayReturnWith(image *metadata.Image, d *Dir, served Served) (keys []kafka.TopicIDPartition) {
	alone := !slices.ContainsFunc(s.Offline(), func(name string) bool { return name != d.Name })
	for t := range image.Topics() {
		for id, p := range t.Partitions() {
			if !p.HasReplica(s.opts.ID) {
				continue
			}
			tp, dir := kafka.TopicPartition{Topic: t.Name, Partition: id}, p.Directory(s.opts.ID)
			noOtherCandidate := alone && dir != kafka.DirUnassigned
			withoutDir := dir == d.ID || dir == kafka.DirLost || noOtherCandidate
			if i := slices.IndexFunc(s.All(), func(o *Dir) bool { return o.ID == dir }); i >= 0 {
				withoutDir = s.All()[i].Name == d.Name
			}
			if l := served[tp]; l != nil {
				in := s.Of(l)
				withoutDir = !in.Online() && (in.Name == d.Name || dir == d.ID)
			} else if !withoutDir {
				_, withoutDir = d.OfflineTopicID(tp)
			}
			if withoutDir {
				keys = append(keys, kafka.TopicIDPartition{TopicID: t.ID, Partition: id})
			}
		}
	}
	return keys
}

// PruneBroken forgets the broken partitions whose files are in no online directory.
func (s *Dirs) PruneBroken() {
	for _, tp := range s.Broken() {
		if s.HolderOf(tp) == nil {
			s.ForgetBroken(tp)
		}
	}
}

// SortOut sets aside the logs in d that this broker no longer needs, or has in another directory.
// The refused logs that stay are marked as broken. Call it before Replace.
func (s *Dirs) SortOut(image *metadata.Image, d *Dir, refused map[kafka.TopicPartition]error, served Served) {
	elsewhere := func(tp kafka.TopicPartition) bool { return served[tp] != nil || s.IsBroken(tp) }
	for _, l := range d.Logs() {
		if why := s.StrayBecause(image, l); why != nil {
			s.MarkStray("partition", d, l, why)
		} else if elsewhere(l.Partition()) {
			s.MarkStray("partition", d, l, ErrElsewhere)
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
				why = ErrNoReplica
			case elsewhere(tp):
				why = ErrElsewhere
			default:
				s.MarkBroken(tp, refused[tp])
				continue
			}
		}
		s.markStrayOffline(d, tp, why)
	}
}

// Replace puts d in the place of the offline directory with the same name.
func (s *Dirs) Replace(d *Dir) {
	old := s.list.Load()
	next := &dirList{slices.Clone(old.open), slices.DeleteFunc(slices.Clone(old.lost), func(name string) bool { return name == d.Name })}
	if i := slices.IndexFunc(next.open, func(o *Dir) bool { return o.Name == d.Name }); i >= 0 {
		next.open[i] = d
	} else {
		next.open = append(next.open, d)
	}
	s.list.Store(next)
}

// ReturnWith prepares the return of a replica with d, and reports whether it has no files. Its new
// log then goes into d, unless d is cordoned or another directory was chosen before.
func (s *Dirs) ReturnWith(tp kafka.TopicPartition, d *Dir) (empty bool) {
	if s.Log(tp) != nil || s.IsBroken(tp) {
		s.SetAbsent(tp, nil)
		return false
	}
	earlier := s.preferred[tp] // its own disk may have been replaced before this one
	if !s.Cordoned(d) && (earlier == nil || !earlier.Online()) {
		s.preferred[tp] = d
	}
	return true
}
