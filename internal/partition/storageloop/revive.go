package storageloop

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
)

// Recovered is a log directory whose logs are open, but which is not in service yet.
type Recovered struct {
	loop *dirLoop
	// Refused contains the logs that couldn't be opened, with the reasons.
	Refused map[kafka.TopicPartition]error
}

// Released reports whether DirFailed has handled the failure of a directory, and no cleaner works
// in it any more.
func (l *Loop) Released(dir *storage.Dir) bool {
	l.clean.mu.Lock()
	for log := range l.clean.busy {
		if log.Dir() == dir {
			l.clean.mu.Unlock()
			return false
		}
	}
	l.clean.mu.Unlock()
	return slices.ContainsFunc(l.dirs(), func(d *dirLoop) bool {
		d.mu.Lock()
		defer d.mu.Unlock()
		return d.dir == dir && d.released
	})
}

// Recover is like Load, for a directory that returns while the Loop runs. It calls neither
// DirFailed nor PartitionFailed. The caller must pass the result to Adopt, or abandon dir.
func (l *Loop) Recover(ctx context.Context, dir *storage.Dir, config func(kafka.TopicPartition) storage.Config) (*Recovered, error) {
	d := l.newDirLoop(dir)
	d.refused = map[kafka.TopicPartition]error{}
	if err := d.load(ctx, config); err != nil || dir.Err() != nil {
		return nil, cmp.Or(err, errors.Unwrap(dir.Err()))
	}
	return &Recovered{d, d.refused}, nil
}

// refuse reports a log that couldn't be opened.
func (d *dirLoop) refuse(p kafka.TopicPartition, err error) {
	d.mu.Lock()
	returns := d.refused != nil
	if returns {
		d.refused[p] = err
	}
	d.mu.Unlock()
	if !returns {
		d.o.PartitionFailed(d.dir, p, err)
	}
}

// Adopt starts the work for a directory, in the place of a failed one with the same path. Call it
// after StartScrub and before Stop, and not concurrently.
func (l *Loop) Adopt(r *Recovered) {
	d := r.loop
	d.refused = nil
	dirs := slices.DeleteFunc(slices.Clone(l.dirs()), func(o *dirLoop) bool { return o.dir.Path() == d.dir.Path() })
	l.list.Store(new(append(dirs, d)))
	d.start()
	d.startChecker()
}
