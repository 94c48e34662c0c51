package ledger

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/highwater/highwater/internal/log/loss"
	"github.com/highwater/highwater/internal/vfs"
)

// Ledger has the losses of one log directory.
type Ledger struct {
	fs  vfs.FS
	dir string

	entries atomic.Pointer[[]loss.Loss] // replaced, never modified; readers don't wait for the disk

	mu      sync.Mutex // held for each change, and while the file is written; taken last
	unsaved bool       // the file lacks a change
}

// The limits of a ledger. They are guesses, and keep the file below maxFileSize.
const (
	maxFiles = 3
)

// New returns the ledger of a log directory. Call Load before it is used.
func New(fsys vfs.FS, dir string) *Ledger { return &Ledger{fs: fsys, dir: dir} }

// Load reads the file, if the directory's listing has it. A damaged file counts as an Unlisted
// loss. Only the first call that succeeds has an effect.
func (l *Ledger) Load(listing []fs.DirEntry) error {
	if l.entries.Load() != nil {
		return nil
	}
	var entries []loss.Loss
	if slices.ContainsFunc(listing, func(e fs.DirEntry) bool { return e.Name() == File }) {
		text, err := l.fs.ReadFile(l.dir+"/"+File, maxFileSize)
		if err != nil && !errors.Is(err, vfs.ErrTooLarge) {
			return fmt.Errorf("read %s/%s: %w", l.dir, File, err)
		}
		entries = decode(text)
	}
	l.entries.CompareAndSwap(nil, &entries)
	return nil
}

// All returns the losses, the oldest first. The caller must not modify them.
func (l *Ledger) All() []loss.Loss {
	if entries := l.entries.Load(); entries != nil {
		return *entries
	}
	return nil
}

// Record adds some losses. Call it before the evidence goes, so that a crash can't hide them.
//
// If the file can't be written, they are reported all the same, and Expire tries again. A full disk
// must not keep a partition offline.
func (l *Ledger) Record(losses ...loss.Loss) {
	l.mu.Lock()
	defer l.mu.Unlock()
	before := l.All()
	entries := before
	for _, n := range losses {
		entries = with(entries, n)
	}
	l.entries.Store(&entries)
	// A power failure can cost every partition its end, so a full ledger is only written by Expire.
	l.unsaved = l.unsaved || len(losses) > 0
	if staysFull := len(before) > loss.MaxEntries && len(entries) > loss.MaxEntries; !staysFull {
		_ = l.saveLocked()
	}
}

// RecordIf is Record for the losses that giveUp causes, unless it fails. It holds no lock during
// that call.
func (l *Ledger) RecordIf(giveUp func() error, losses ...loss.Loss) error {
	if len(losses) == 0 {
		return giveUp()
	}
	before := l.All()
	l.Record(losses...)
	err := giveUp()
	if err != nil {
		l.withdraw(losses, before)
	}
	return err
}

// withdraw takes some losses back. The entries that they were joined with return.
func (l *Ledger) withdraw(losses, before []loss.Loss) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var entries []loss.Loss
	for _, e := range l.All() {
		isNew := !slices.ContainsFunc(before, e.Same) && e.UnixMilli == losses[0].UnixMilli
		if !isNew || !slices.ContainsFunc(losses, e.Touches) {
			entries = append(entries, e)
			continue
		}
		for _, old := range before {
			if old.Touches(e) {
				entries = append(entries, old)
			}
		}
	}
	l.entries.Store(&entries)
	l.unsaved = true
	_ = l.saveLocked()
}

// with returns a copy of the entries that has n too. Adjacent ranges of one cause become one entry,
// and so does a loss that is recorded again after a crash.
func with(entries []loss.Loss, n loss.Loss) []loss.Loss {
	if len(entries) >= loss.MaxEntries && !slices.ContainsFunc(entries, n.Touches) {
		n = loss.Loss{Cause: loss.Unlisted, UnixMilli: n.UnixMilli}
	}
	others := make([]loss.Loss, 0, len(entries)+1)
	for _, e := range entries {
		if !e.Touches(n) {
			others = append(others, e)
			continue
		}
		n.First, n.Last, n.Files = min(n.First, e.First), max(n.Last, e.Last), slices.Concat(e.Files, n.Files)
		n.UnixMilli = max(n.UnixMilli, e.UnixMilli)
	}
	n.Files = slices.Compact(slices.Sorted(slices.Values(n.Files)))
	n.Files = n.Files[:min(len(n.Files), maxFiles)]
	return append(others, n)
}

// FilesMoved updates the entries after the files of one directory have moved to another. It doesn't
// use the disk unless an entry names one of them. If the write fails, Expire tries again.
func (l *Ledger) FilesMoved(from, to string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	entries, changed := slices.Clone(l.All()), false
	for i := range entries {
		files := slices.Clone(entries[i].Files)
		for j, file := range files {
			if name, moved := strings.CutPrefix(file, from+"/"); moved {
				files[j], changed = to+"/"+name, true
			}
		}
		entries[i].Files = files
	}
	if changed {
		l.entries.Store(&entries)
		l.unsaved = true
		_ = l.saveLocked()
	}
}

// Acknowledge durably removes the entries that match, and returns them. After an error they stay.
func (l *Ledger) Acknowledge(match func(loss.Loss) bool) (removed []loss.Loss, _ error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var kept []loss.Loss
	for _, e := range l.All() {
		if match(e) {
			removed = append(removed, e)
		} else {
			kept = append(kept, e)
		}
	}
	if removed == nil {
		return nil, nil
	}
	l.unsaved = true // a write that fails may still have replaced the file
	if err := l.write(kept); err != nil {
		return nil, err
	}
	l.entries.Store(&kept)
	l.unsaved = false
	return removed, nil
}

// Expire removes the entries that have expired, and writes what earlier calls couldn't. It doesn't
// use the disk if there is nothing to do.
func (l *Ledger) Expire(expired func(loss.Loss) bool) error {
	if _, err := l.Acknowledge(expired); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.saveLocked()
}

func (l *Ledger) saveLocked() error {
	if !l.unsaved {
		return nil
	}
	err := l.write(l.All())
	l.unsaved = err != nil
	return err
}

// write replaces the file. Without entries there is none, which needs no free space.
func (l *Ledger) write(entries []loss.Loss) (err error) {
	name := l.dir + "/" + File
	if len(entries) > 0 {
		err = vfs.WriteFileAtomic(l.fs, l.dir, File, encode(entries))
	} else if err = l.fs.Remove(name); err == nil || errors.Is(err, fs.ErrNotExist) {
		err = l.fs.SyncDir(l.dir)
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	return nil
}
