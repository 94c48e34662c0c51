package placement

import (
	"errors"
	"fmt"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
)

// Reasons for setting a log aside.
var (
	errNoTopic    = errors.New("the metadata has no such topic")
	ErrNoReplica  = errors.New("the metadata has no such replica on this broker")
	errOtherTopic = errors.New("the topic has another id in the metadata")
	ErrDeleted    = errors.New("its topic was deleted while it was offline")
	ErrElsewhere  = errors.New("the replica is in another log directory now")
)

// StrayBecause returns the reason why a log on disk doesn't belong to a replica of this broker, or
// nil if it does.
func (s *Dirs) StrayBecause(image *metadata.Image, l *storage.Log) error {
	tp := l.Partition()
	t := image.Topic(tp.Topic)
	switch {
	case t == nil:
		return errNoTopic
	case !l.TopicID().IsZero() && l.TopicID() != t.ID:
		return fmt.Errorf("the topic id is %v in the metadata, but %v in the directory", t.ID, l.TopicID())
	}
	p, ok := t.Partition(tp.Partition)
	if !ok || !slices.Contains(p.Replicas, s.opts.ID) {
		return ErrNoReplica
	}
	return nil
}

// MarkStray sets a log aside by renaming it to …-stray and reports its new location.
func (s *Dirs) MarkStray(what string, d *Dir, l *storage.Log, why error) {
	name, err := d.MarkStray(l, s.opts.Unique())
	if err != nil {
		s.opts.Note(what+" could not be set aside", l.Partition(), fmt.Errorf("%w: %w", why, err))
		return
	}
	s.opts.Note(what+" set aside as stray", l.Partition(), fmt.Errorf("%w: it is now %s/%s", why, d.Path(), name))
}

// MarkStrayBroken sets aside the files of a partition that no longer belongs to this broker, if
// they failed their check. Otherwise they would keep a later replica with the same name offline.
func (s *Dirs) MarkStrayBroken(tp kafka.TopicPartition, why error) {
	if was := s.ForgetBroken(tp); !was {
		return
	}
	for _, d := range s.All() {
		if !d.Online() {
			continue
		}
		if l := d.Log(tp); l != nil { // a sound duplicate of the damaged log
			s.MarkStray("partition", d, l, why)
			continue
		}
		s.markStrayOffline(d, tp, why)
	}
}

// markStrayOffline sets aside the files of a partition whose log isn't open, if d has any.
func (s *Dirs) markStrayOffline(d *Dir, tp kafka.TopicPartition, why error) {
	name, err := d.MarkStrayOffline(tp, s.opts.Unique())
	switch {
	case err != nil:
		s.opts.Note("partition could not be set aside", tp, err)
	case name != "":
		s.opts.Note("partition set aside as stray", tp, fmt.Errorf("%w: it is now %s/%s", why, d.Path(), name))
	}
}

// Delete renames a log's directory for deletion.
func (s *Dirs) Delete(d *Dir, l *storage.Log) {
	if !d.Online() {
		d.Drop(l) // it can't be renamed, so the next start will set it aside as stray
		return
	}
	delay := l.Config().FileDeleteDelay
	name, err := d.Delete(l, s.opts.Unique())
	if err != nil {
		s.opts.Note("directory could not be renamed for deletion", l.Partition(), err)
		return
	}
	s.opts.Removed(d.Dir, name, delay)
}

// DeleteMoved deletes a log whose partition lives on elsewhere. Its saved records stay in a stray
// directory, because a move doesn't copy those. If they can't be taken out, the whole log stays.
func (s *Dirs) DeleteMoved(d *Dir, l *storage.Log) {
	if d.Online() && l.MayHaveSavedRecords() {
		why := fmt.Errorf("it has moved without its %s or %s files, so remove it when you have read them", storage.DivergedSuffix, logfile.AsideSuffix)
		name, err := l.TakeOutSavedRecords(s.opts.Unique())
		if err != nil {
			s.MarkStray("partition", d, l, fmt.Errorf("%w (its segments stay too: %w)", why, err))
			return
		}
		s.opts.Note("partition set aside as stray", l.Partition(), fmt.Errorf("%w: they are now in %s/%s", why, d.Path(), name))
	}
	s.Delete(d, l)
}
