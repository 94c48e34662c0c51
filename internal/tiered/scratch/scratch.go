// Package scratch keeps bytes on a disk that the process can do without, such as a cache.
//
// All bytes are in one file, whose name is removed right after its creation. So a crash leaves no
// data behind, and the package never lists or cleans a directory. A read returns the bytes that
// were saved, or an error. No call waits long for a disk that hangs.
//
// Each call to the disk runs on a goroutine of its own, which ends when the disk answers.
package scratch

import (
	"crypto/rand"
	"errors"
	"fmt"
	"hash/crc32"
	"path"
	"slices"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/vfs"
)

// These values are guesses.
const (
	pageSize = 64 << 10 // the unit of space and of checksums
	patience = 5 * time.Second
	restTime = time.Minute // for which a directory takes no bytes after a failure
)

var (
	errHangs   = fmt.Errorf("the disk has not answered for %v", patience)
	errResting = errors.New("the directory has failed recently")
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

// Dir is the scratch space in one directory. Its methods may be called concurrently.
type Dir struct {
	fs     vfs.FS
	path   string
	report func(error)

	mu        sync.Mutex
	hanging   int // calls that have outlasted patience, and have not returned
	restUntil time.Time

	writer chan struct{} // has a value while a goroutine creates or writes a file

	spaceMu sync.Mutex // also guards the lists of each file
	file    *file      // nil while nothing is saved
}

// file is a file without a name. It is closed when all its pages are free.
type file struct {
	vfs.File
	pages int
	free  []int64 // positions
}

// Blob is a sequence of bytes that was saved.
type Blob struct {
	dir   *Dir
	file  *file
	size  int
	pages []page
}

type page struct {
	position int64
	checksum uint32
}

// New does no I/O. report gets a failure of the directory, at most once in restTime.
func New(fs vfs.FS, dir string, report func(error)) *Dir {
	return &Dir{fs: fs, path: dir, report: report, writer: make(chan struct{}, 1)}
}

// Save copies bytes to the disk. There must be at least one.
func (d *Dir) Save(p []byte) (*Blob, error) {
	if hangs, rests := d.state(); hangs || rests {
		return nil, errResting
	}
	b := &Blob{dir: d, size: len(p)}
	if err := d.call(p, b.write, b.Free); err != nil {
		return nil, err
	}
	return b, nil
}

func (b *Blob) write(from *loan) error {
	b.dir.writer <- struct{}{}
	defer func() { <-b.dir.writer }()
	if !b.allocate(nil) {
		f, err := b.dir.create()
		if err != nil {
			return err
		}
		b.allocate(f)
	}
	buffer := pageBuffers.Get().(*[pageSize]byte)
	defer pageBuffers.Put(buffer)
	for i := range b.pages {
		content := buffer[:b.pageLength(i)]
		if !from.use(func(p []byte) { copy(content, p[i*pageSize:]) }) {
			return errHangs
		}
		b.pages[i].checksum = crc32.Checksum(content, castagnoli)
		if _, err := b.file.WriteAt(content, b.pages[i].position); err != nil {
			return err
		}
	}
	return nil
}

var pageBuffers = sync.Pool{New: func() any { return new([pageSize]byte) }}

func (b *Blob) pageLength(i int) int { return min(pageSize, b.size-i*pageSize) }

// create fails if the name exists, so it can only remove its own file.
func (d *Dir) create() (*file, error) {
	name := path.Join(d.path, ".highwater-scratch-"+rand.Text())
	f, err := d.fs.Create(name)
	if err != nil {
		return nil, err
	}
	if err := d.fs.Remove(name); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &file{File: f}, nil
}

// allocate takes pages of the directory's file, or of a new one. It returns false if there is none.
func (b *Blob) allocate(created *file) bool {
	d := b.dir
	d.spaceMu.Lock()
	defer d.spaceMu.Unlock()
	if created != nil {
		d.file = created
	}
	f := d.file
	if f == nil {
		return false
	}
	b.file, b.pages = f, make([]page, (b.size+pageSize-1)/pageSize)
	for i := range b.pages {
		if last := len(f.free) - 1; last >= 0 {
			b.pages[i].position, f.free = f.free[last], f.free[:last]
		} else {
			b.pages[i].position = int64(f.pages) * pageSize
			f.pages++
		}
	}
	return true
}

// Read fills into with the bytes from a position on. The range must lie within the blob.
func (b *Blob) Read(position int, into []byte) error {
	if hangs, _ := b.dir.state(); hangs {
		return errHangs
	}
	size := len(into)
	return b.dir.call(into, func(to *loan) error { return b.read(position, size, to) }, func() {})
}

func (b *Blob) read(position, size int, to *loan) error {
	buffer := pageBuffers.Get().(*[pageSize]byte)
	defer pageBuffers.Put(buffer)
	for done := 0; done < size; {
		i, skip := (position+done)/pageSize, (position+done)%pageSize
		content := buffer[:b.pageLength(i)]
		if n, err := b.file.ReadAt(content, b.pages[i].position); n < len(content) {
			return fmt.Errorf("read a scratch file: %w", err)
		}
		if crc32.Checksum(content, castagnoli) != b.pages[i].checksum {
			return errors.New("the disk has changed the content of a scratch file")
		}
		if !to.use(func(p []byte) { done += copy(p[done:], content[skip:]) }) {
			return errHangs
		}
	}
	return nil
}

// Free gives the blob's space back. It doesn't wait for the disk.
func (b *Blob) Free() {
	d, f := b.dir, b.file
	if f == nil {
		return
	}
	d.spaceMu.Lock()
	defer d.spaceMu.Unlock()
	for _, p := range slices.Backward(b.pages) { // the next blob then gets them in the same order
		f.free = append(f.free, p.position)
	}
	if len(f.free) == f.pages {
		d.file = nil
		go f.Close() // nobody needs its content, so an error doesn't matter
	}
}

// loan is a caller's memory. A call to the disk loses it when the caller stops waiting.
type loan struct {
	mu    sync.Mutex
	bytes []byte
	over  bool
}

func (l *loan) use(f func([]byte)) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.over {
		f(l.bytes)
	}
	return !l.over
}

func (l *loan) end() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bytes, l.over = nil, true
}

// call waits for work, but not beyond patience. If it returns an error, undo follows the work.
func (d *Dir) call(p []byte, work func(*loan) error, undo func()) error {
	l, result := &loan{bytes: p}, make(chan error, 1)
	go func() { result <- work(l) }()
	var err error
	select {
	case err = <-result:
		if err == nil {
			return nil
		}
		undo()
	case <-time.After(patience):
		err = errHangs
		l.end()
		d.addHanging(1)
		go func() {
			<-result
			undo()
			d.addHanging(-1)
		}()
	}
	if d.beginRest() {
		d.report(err)
	}
	return err
}

func (d *Dir) addHanging(n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.hanging += n
}

// beginRest returns false if the directory is resting already.
func (d *Dir) beginRest() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if time.Now().Before(d.restUntil) {
		return false
	}
	d.restUntil = time.Now().Add(restTime)
	return true
}

func (d *Dir) state() (hangs, rests bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.hanging > 0, time.Now().Before(d.restUntil)
}
