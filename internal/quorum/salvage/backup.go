package salvage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/vfs"
)

// ErrNotReady means that a node can't write a snapshot at the moment.
var ErrNotReady = errors.New("the node is starting, stopping or loading metadata; try again")

// BackupOptions configures a Backup.
type BackupOptions struct {
	FS  vfs.FS
	Log *slog.Logger
	// Dir receives the backups. If it is empty, Now only writes a snapshot.
	Dir            string
	MetadataLogDir string
	LogDirs        []string
	// Latest returns the node's newest snapshot, and Snapshot writes a new one.
	Latest   func() (kafka.OffsetAndEpoch, bool)
	Snapshot func() error
}

// Backup keeps a copy of a running node's newest snapshot, in a form that Read accepts. It has one
// goroutine while it works, and none otherwise.
type Backup struct {
	opt BackupOptions
	// These are used only by the goroutine.
	copied kafka.OffsetAndEpoch
	failed string // the last error that was logged

	mu      sync.Mutex // guards the fields below
	waiting []func(string, error)
	idle    chan struct{} // closed when the goroutine ends; nil without one
	timer   *time.Timer
	closed  bool
}

const (
	// backupCheck is how often a Backup looks for a new snapshot, and repeats a failed copy. It
	// and maxWaiting are guesses.
	backupCheck = 5 * time.Second
	maxWaiting  = 16
)

// StartBackup starts a Backup. A directory that is missing doesn't stop the node, but is logged.
func StartBackup(o BackupOptions) (*Backup, error) {
	b := &Backup{opt: o}
	if o.Dir == "" {
		return b, nil
	}
	if err := CheckBackupDir(o.Dir, append([]string{o.MetadataLogDir}, o.LogDirs...)); err != nil {
		return nil, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.timer = time.AfterFunc(backupCheck, func() { b.Now(nil) })
	return b, nil
}

// CheckBackupDir returns an error if a backup in dir would be lost with one of the log directories.
func CheckBackupDir(dir string, logDirs []string) error {
	for _, logDir := range logDirs {
		inner, err1 := filepath.Abs(dir)
		outer, err2 := filepath.Abs(logDir)
		if dir != "" && err1 == nil && err2 == nil && strings.HasPrefix(inner+"/", outer+"/") {
			return fmt.Errorf("%s lies in the log directory %s; choose a directory on another disk", dir, logDir)
		}
	}
	return nil
}

// Now writes a snapshot and its backup in the background, and then calls done with a report for the
// operator. With nil, it only copies a snapshot that has no backup yet.
func (b *Backup) Now(done func(report string, err error)) {
	if err := b.enqueue(done); err != nil && done != nil {
		done("", err)
	}
}

func (b *Backup) enqueue(done func(string, error)) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.closed:
		return ErrNotReady
	case len(b.waiting) >= maxWaiting:
		return errors.New("earlier backups have not finished; check the disk of highwater.metadata.backup.dir")
	case done != nil:
		b.waiting = append(b.waiting, done)
	}
	if b.idle == nil {
		b.idle = make(chan struct{})
		go b.run()
	}
	return nil
}

// Close ends the work. It waits for a copy in progress until ctx ends, because a remote disk can
// hang.
func (b *Backup) Close(ctx context.Context) {
	b.mu.Lock()
	idle := b.idle
	b.closed = true
	if b.timer != nil {
		b.timer.Stop()
	}
	b.mu.Unlock()
	if idle != nil {
		select {
		case <-idle:
		case <-ctx.Done():
		}
	}
}

func (b *Backup) run() {
	for first := true; ; first = false {
		waiting, ok := b.next(first)
		if !ok {
			return
		}
		report, err := b.work(len(waiting) > 0)
		if err == nil {
			b.failed = ""
		} else if !errors.Is(err, ErrNotReady) && err.Error() != b.failed {
			b.failed = err.Error()
			b.opt.Log.Error("could not back up the metadata", "error", err)
		}
		for _, done := range waiting {
			done(report, err)
		}
	}
}

// next takes the requests that wait. If ok is false, the goroutine must end.
func (b *Backup) next(first bool) (waiting []func(string, error), ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	waiting, b.waiting = b.waiting, nil
	if first || len(waiting) > 0 {
		return waiting, true
	}
	close(b.idle)
	b.idle = nil
	if b.timer != nil && !b.closed {
		b.timer.Reset(backupCheck)
	}
	return nil, false
}

func (b *Backup) work(fresh bool) (report string, err error) {
	id, _ := b.opt.Latest()
	if fresh || id.Offset == 0 { // the snapshot at offset 0 is from before the first start
		if err := b.opt.Snapshot(); err != nil {
			return "", fmt.Errorf("write a snapshot: %w", err)
		}
		id, _ = b.opt.Latest()
	}
	report = fmt.Sprintf("Snapshot: %s/%s/%s\n", b.opt.MetadataLogDir, metadataDir, raftloop.SnapshotName(id))
	if b.opt.Dir == "" {
		return report + "Backup: none, because highwater.metadata.backup.dir is not set", nil
	}
	if id == b.copied && !fresh {
		return "", nil
	}
	to, err := copySnapshot(b.opt.FS, b.opt.MetadataLogDir, b.opt.Dir, id)
	if err != nil {
		return "", fmt.Errorf("copy the snapshot to highwater.metadata.backup.dir: %w", err)
	}
	b.copied = id
	b.opt.Log.Info("backed up the metadata", "snapshot", id.String(), "directory", to)
	return report + "Backup: " + to, nil
}

// copySnapshot copies a snapshot and meta.properties to a directory below root, which it returns.
// The directory's name has the id of the log directory. So a node that was formatted again, and may
// have an empty cluster, never replaces the backup of its predecessor.
//
// The older snapshot is removed only after the new one was synced and read again. root is never
// created: it may be a disk that isn't mounted.
func copySnapshot(fsys vfs.FS, from, root string, id kafka.OffsetAndEpoch) (to string, err error) {
	meta, err := logfile.ReadMeta(fsys, from)
	if err != nil {
		return "", err
	}
	to = fmt.Sprintf("%s/node-%d-%v", root, meta.NodeID, meta.DirectoryID)
	final, staging, name := to+"/"+metadataDir, to+"/unfinished", "/"+raftloop.SnapshotName(id)
	if err := fsys.RemoveAll(staging); err != nil {
		return "", err
	}
	for _, dir := range []string{to, final, staging} {
		if err := fsys.Mkdir(dir); err != nil && !errors.Is(err, fs.ErrExist) {
			return "", err
		}
	}
	if err := errors.Join(fsys.SyncDir(root), logfile.WriteMeta(fsys, to, meta), fsys.SyncDir(to)); err != nil {
		return "", err
	}
	if err := copyFile(fsys, from+"/"+metadataDir+name, staging+name); err != nil {
		return "", err
	}
	if err := readSnapshot(fsys, staging, id); err != nil {
		return "", err
	}
	if err := fsys.Rename(staging+name, final+name); err != nil {
		return "", err
	}
	if err := fsys.SyncDir(final); err != nil {
		return "", err
	}
	entries, err := fsys.List(final)
	for _, e := range entries {
		if other, ok := raftloop.ParseSnapshotName(e.Name()); ok && other != id {
			err = errors.Join(err, fsys.Remove(final+"/"+e.Name()))
		}
	}
	return to, errors.Join(err, fsys.SyncDir(final), fsys.RemoveAll(staging))
}

func copyFile(fsys vfs.FS, from, to string) (err error) {
	in, err := fsys.Open(from, vfs.ReadOnly)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, in.Close()) }()
	size, err := in.Size()
	if err != nil {
		return err
	}
	out, err := fsys.Create(to)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.NewOffsetWriter(out, 0), io.NewSectionReader(in, 0, size))
	return errors.Join(err, out.Sync(), out.Close())
}

// readSnapshot checks the checksums of a whole snapshot.
func readSnapshot(fsys vfs.FS, dir string, id kafka.OffsetAndEpoch) error {
	r, err := raftloop.OpenSnapshot(fsys, dir, id)
	if err != nil {
		return err
	}
	for more := true; more && err == nil; {
		_, more, err = r.Next()
	}
	return errors.Join(err, r.Close())
}
