package placement

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
)

// Dirs has a broker's log directories. Methods that only ask may be called at any time, and so may
// MarkBroken. The owner must call the others, and Candidates, one at a time.
type Dirs struct {
	opts Options
	list atomic.Pointer[dirList]

	preferred map[kafka.TopicPartition]*Dir // where to create partitions that don't exist here yet
	replaced  []kafka.TopicPartition        // for NoteReplaced

	mu sync.RWMutex // guards the fields below; no other lock is acquired while it is held
	// broken contains the partitions whose files exist but failed their check. They are neither
	// served nor recreated.
	broken map[kafka.TopicPartition]error
	// absent contains the partitions that should be here but couldn't be created or that may be in
	// an offline directory. The value is the reason.
	absent map[kafka.TopicPartition]error
}

// Options configures Dirs. Only Cordoned may be nil.
type Options struct {
	ID   kafka.BrokerID
	Open []*Dir
	Lost []string // absolute paths of the directories that could not be opened

	// Cordoned reports whether the directory at path accepts no new replicas.
	Cordoned func(path string) bool
	// TakesChanges reports whether a log can be created in a directory without a long wait.
	TakesChanges func(*Dir) bool
	// Removed is called after a log's directory was renamed to …-delete. It must be removed after
	// delay.
	Removed func(d *storage.Dir, name string, delay time.Duration)
	// Note reports a message for the operator.
	Note func(msg string, partition kafka.TopicPartition, err error)
	// Unique returns 16 random bytes for the new names of renamed directories.
	Unique func() [16]byte
}

// Dir is a log directory.
type Dir struct {
	*storage.Dir
	ID   kafka.DirectoryID
	Name string // absolute path, as used in requests

	TriedAt time.Time // belongs to the owner of Dirs, for Options.TakesChanges
}

// Online reports whether the directory has not failed.
func (d *Dir) Online() bool { return d.Err() == nil }

// Served has the logs of a broker's replicas, including those that have failed. The image that is
// passed with it must have their topics.
type Served map[kafka.TopicPartition]*storage.Log

// dirList is immutable. Replace makes a new one.
type dirList struct {
	open []*Dir
	lost []string // could not be opened
}

// New returns the directories in o. Their logs may be opened later.
func New(o Options) *Dirs {
	s := &Dirs{
		opts:      o,
		preferred: make(map[kafka.TopicPartition]*Dir),
		broken:    make(map[kafka.TopicPartition]error),
		absent:    make(map[kafka.TopicPartition]error),
	}
	s.list.Store(&dirList{o.Open, o.Lost})
	return s
}

// All returns the directories that could be opened, including those that have failed since. The
// caller must not modify the slice.
func (s *Dirs) All() []*Dir { return s.list.Load().open }

// AllAndLost also returns the names of the directories that could not be opened.
func (s *Dirs) AllAndLost() (open []*Dir, lost []string) {
	l := s.list.Load()
	return l.open, l.lost
}

// Of returns the directory containing a log. Replace must not have replaced it.
func (s *Dirs) Of(l *storage.Log) *Dir {
	i := slices.IndexFunc(s.All(), func(d *Dir) bool { return d.Dir == l.Dir() })
	return s.All()[i]
}

// Offline returns the names of the directories that have failed, at startup or later.
func (s *Dirs) Offline() []string {
	names := slices.Clone(s.list.Load().lost)
	for _, d := range s.All() {
		if !d.Online() {
			names = append(names, d.Name)
		}
	}
	return names
}

// Lacks reports whether this node doesn't have the directory in which the metadata places a
// replica.
func (s *Dirs) Lacks(id kafka.DirectoryID) bool {
	return id != kafka.DirUnassigned && id != kafka.DirMigrating && !slices.ContainsFunc(s.All(), func(d *Dir) bool { return d.ID == id })
}

// Cordoned reports whether d accepts no new replicas.
func (s *Dirs) Cordoned(d *Dir) bool { return s.opts.Cordoned != nil && s.opts.Cordoned(d.Name) }

// Log returns the open log of a partition from any online directory, or nil.
func (s *Dirs) Log(p kafka.TopicPartition) *storage.Log {
	for _, d := range s.All() {
		if l := d.Log(p); l != nil && d.Online() {
			return l
		}
	}
	return nil
}
