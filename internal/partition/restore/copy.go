package restore

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"path"
	"regexp"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/partition/segment"
	"github.com/highwater/highwater/internal/partition/storage"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// Copy is a second log of a partition, which is to take the place of the first. It has a log
// directory of its own inside the partition's. So its errors take nothing offline, Kafka ignores
// it, and it goes with the partition.
type Copy struct {
	Dir       *storage.Dir
	Partition kafka.TopicPartition
	TopicID   kafka.TopicID

	log       *storage.Log
	old, kept []string // the names of the old segments that wait for Prune, and that it has kept
}

// NewCopy creates an empty copy, if the disk has free space for as much as the partition has now.
func NewCopy(d *storage.Dir, p kafka.TopicPartition, id kafka.TopicID, config storage.Config, now time.Time) (*Copy, error) {
	c, fsys := &Copy{Dir: d, Partition: p, TopicID: id}, d.FS()
	if target := fsys.LinkTarget(c.path()); target != "" { // TakeOver can't rename between disks
		return nil, fmt.Errorf("%s is a symbolic link to %s. While another replica leads, stop this node, move the files out of that directory, and start the node", c.path(), target)
	}
	if l := d.Log(p); l != nil && !d.Space().CanSpare(int(l.Size())) {
		return nil, fmt.Errorf("%w: the copy needs %d more bytes in %s", vfs.ErrNoSpace, l.Size(), d.Path())
	}
	inner := c.path() + "/" + logfile.CopyDir
	if err := errors.Join(fsys.RemoveAll(inner), fsys.Mkdir(inner)); err != nil {
		return nil, err
	}
	own, err := storage.OpenDir(inner, storage.Options{FS: fsys, Files: storage.NewFiles(fsys, 8), ProducerExpiration: storage.Never})
	if err != nil {
		return nil, err
	}
	if c.log, err = own.Create(p, id, config, now); err != nil {
		return nil, errors.Join(err, own.Abandon())
	}
	return c, nil
}

func (c *Copy) path() string { return c.Dir.Path() + "/" + c.Partition.String() }

// StartAt empties the copy, because its source has deleted all below offset.
func (c *Copy) StartAt(offset kafka.Offset, now time.Time) error {
	return c.log.TruncateFullyAndStartAt(offset, kafka.NoOffset, now)
}

// StartAfter empties the copy, and lets it continue records that are in remote storage.
func (c *Copy) StartAfter(p *storage.Prefix, now time.Time) error {
	return c.log.Tier().StartAfter(p, now)
}

// Append adds a batch of the source.
func (c *Copy) Append(b record.Batch, now time.Time) error {
	if space := c.Dir.Space(); space.Full() || !space.CanSpare(len(b)) {
		return space.ErrReserved()
	}
	v, err := record.Validate(b, &record.Options{Partition: c.Partition, Origin: record.Replica, LeaderEpoch: math.MaxInt32})
	if err != nil {
		return err
	}
	defer v.Release()
	if c.log.Size() == 0 && b.BaseOffset() < c.log.EndOffset() { // the source's log starts inside it
		if err := c.StartAt(b.BaseOffset(), now); err != nil {
			return err
		}
	}
	a, err := c.log.AppendAsFollower(v, now)
	c.log.SetHighWatermark(c.log.EndOffset())
	if err == nil && a.Rolled {
		err = c.log.FlushAt(now)
	}
	return err
}

// Discard removes the copy. If that fails, the next start does.
func (c *Copy) Discard() {
	_, _ = c.log.Dir().Abandon(), c.Dir.FS().RemoveAll(c.log.Dir().Path())
}

// Sync writes the copy's batches to the disk.
func (c *Copy) Sync() error { return c.log.Flush(c.log.EndOffset()) }

// Finish syncs and closes the copy. The old log must be closed. If that was longer, the copy counts
// as incomplete, because its leader may still believe that this replica has those records.
func (c *Copy) Finish(now time.Time) error {
	_, err := c.log.Seal(now) // so that recovery has little to read
	if had := c.Dir.Checkpoints().RecoveryPoint(c.Partition); err == nil && had > c.log.EndOffset() {
		err = c.log.Health().MarkEndMissing(had)
	}
	return errors.Join(err, c.log.Dir().Close(-1))
}

// TakeOver gives the finished copy the partition's name, and the old segments as .aside files. A
// crash can leave those in a -stray directory, and the replica without a log.
func (c *Copy) TakeOver(now time.Time) error {
	var unique [16]byte
	binary.BigEndian.PutUint64(unique[:], uint64(now.UnixNano()))
	stray, err := c.Dir.MarkStrayOffline(c.Partition, unique)
	if err != nil || stray == "" {
		return cmp.Or(err, storage.ErrChanged)
	}
	fsys, from, to := c.Dir.FS(), c.Dir.Path()+"/"+stray, c.path()
	entries, err := fsys.List(from)
	if err == nil {
		err = errors.Join(fsys.Rename(from+"/"+logfile.CopyDir+"/"+c.Partition.String(), to), fsys.SyncDir(c.Dir.Path()))
	}
	for _, e := range entries {
		name := e.Name()
		switch _, suffix, _ := logfile.ParseSegmentName(name); {
		case strings.HasPrefix(suffix, logfile.LogSuffix) && !strings.Contains(suffix, logfile.AsideSuffix):
			name = fmt.Sprintf("%s%s.before-copy-%d%s", strings.TrimSuffix(name, suffix)+logfile.LogSuffix, logfile.AsideSuffix, now.UnixMilli(), strings.ReplaceAll(suffix[len(logfile.LogSuffix):], ".", "-"))
			c.old = append(c.old, name)
		case derived.MatchString(name):
			continue
		}
		if err == nil {
			err = fsys.Rename(from+"/"+e.Name(), to+"/"+name)
		}
	}
	if err = cmp.Or(err, fsys.SyncDir(to)); err != nil {
		// The replica may have no log now. After a clean stop, Kafka would keep it in the ELR.
		return c.Dir.Fail(fmt.Errorf("replace %s with its copy: %w", from, err))
	}
	return errors.Join(fsys.RemoveAll(from), fsys.SyncDir(c.Dir.Path()))
}

// derived matches the files of a log that have no records.
var derived = regexp.MustCompile(`(index|\.snapshot|\.deleted|\.cleaned|\.swap|\.tmp|^` + logfile.EpochsFile + `|^` + logfile.PartitionMetadataFile + `|^` + logfile.TieredFile + `.*)$`)

// Prune removes the next old segment, if it is intact and the new log l has all of its batches.
// Once it is done with all of them, it returns those that stay.
func (c *Copy) Prune(l *storage.Log) (kept []string, done bool) {
	if len(c.old) > 0 {
		name := c.path() + "/" + c.old[0]
		c.old = c.old[1:]
		if !holds(l, name) || c.Dir.FS().Remove(name) != nil {
			c.kept = append(c.kept, name)
		}
	}
	return c.kept, len(c.old) == 0
}

// holds reports whether l durably has every batch of a file, unless that lies below the log start.
func holds(l *storage.Log, name string) bool {
	f, err := l.Dir().FS().Open(name, vfs.ReadOnly)
	if err != nil {
		return false
	}
	defer f.Close() //nolint:errcheck // only read
	size, err := f.Size()
	base, _, _ := logfile.ParseSegmentName(path.Base(name))
	w, batches := segment.NewWindow(f, size, nil), l.BatchesFrom(base)
	defer w.Close()
	defer batches.Close()
	for pos := int64(0); pos < size && err == nil; {
		old, fault := w.Batch(pos)
		pos = old.To
		if fault != "" || old.First < base {
			return false
		}
		for same := old.Next <= l.LogStartOffset(); !same; {
			b, _ := batches.Next()
			if b == nil || b.NextOffset() > old.Next {
				return false
			}
			b, err = batches.Whole()
			same = err == nil && b.Digest() == old.Digest && b.Check() == nil
		}
	}
	return err == nil && l.Flush(l.EndOffset()) == nil
}
