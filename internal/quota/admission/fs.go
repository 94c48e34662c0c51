package admission

import (
	"io/fs"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/vfs"
)

// FS returns fsys with a turn around each call in a log directory, so that a stalled disk holds a
// bounded number of threads. It leaves out the calls of which a directory only ever has a few at a
// time, such as Lock and SyncAll.
func (g *Gates) FS(fsys vfs.FS) vfs.FS {
	space := map[string]*Gate{}
	for _, d := range g.Dirs {
		space[d.Path] = NewGate(spaceCalls, d.Calls.now)
	}
	return gatedFS{fsys, g, space}
}

// spaceCalls limits a directory's calls of Space. They have their own gate, because most file
// systems answer them from memory, and metrics and doctor need them while reads hang.
const spaceCalls = 4

type gatedFS struct {
	vfs.FS
	gates *Gates
	space map[string]*Gate // by Dir.Path
}

// entrance is where the calls for one file wait.
type entrance struct {
	calls, writes *Gate
	class         Class
}

func (e entrance) call() Turn  { return e.calls.Enter(e.class) }
func (e entrance) write() Turn { return e.writes.Enter(e.class) }

func (f gatedFS) at(name string) entrance {
	d := f.gates.Dir(name)
	return entrance{d.Calls, d.Writes, classOfFile(name[len(d.Path):])}
}

// classOfFile takes a path without its log directory.
func classOfFile(path string) Class {
	switch topic, _, _ := strings.Cut(path, "-"); topic {
	case "/__cluster_metadata":
		return Control
	case "/__consumer_offsets", "/__transaction_state", "/__share_group_state":
		return Replication
	}
	return Client
}

func (f gatedFS) Open(name string, mode vfs.Mode) (vfs.File, error) {
	e := f.at(name)
	defer e.call().Leave()
	return e.wrap(f.FS.Open(name, mode))
}

func (f gatedFS) Create(name string) (vfs.File, error) {
	e := f.at(name)
	defer e.write().Leave()
	return e.wrap(f.FS.Create(name))
}

func (f gatedFS) ReadFile(name string, max int64) ([]byte, error) {
	defer f.at(name).call().Leave()
	return f.FS.ReadFile(name, max)
}

func (f gatedFS) List(dir string) ([]fs.DirEntry, error) {
	defer f.at(dir).call().Leave()
	return f.FS.List(dir)
}

func (f gatedFS) Stat(name string) (fs.FileInfo, error) {
	defer f.at(name).call().Leave()
	return f.FS.Stat(name)
}

func (f gatedFS) Space(dir string) (total, free int64, err error) {
	defer f.space[f.gates.Dir(dir).Path].Enter(Client).Leave()
	return f.FS.Space(dir)
}

func (f gatedFS) SetModTime(name string, t time.Time) error {
	defer f.at(name).write().Leave()
	return f.FS.SetModTime(name, t)
}

func (f gatedFS) Mkdir(dir string) error {
	defer f.at(dir).write().Leave()
	return f.FS.Mkdir(dir)
}

func (f gatedFS) Rename(oldName, newName string) error {
	defer f.at(oldName).write().Leave()
	return f.FS.Rename(oldName, newName)
}

func (f gatedFS) Remove(name string) error {
	defer f.at(name).write().Leave()
	return f.FS.Remove(name)
}

func (f gatedFS) RemoveAll(name string) error {
	defer f.at(name).write().Leave()
	return f.FS.RemoveAll(name)
}

func (f gatedFS) SyncDir(dir string) error {
	defer f.at(dir).write().Leave()
	return f.FS.SyncDir(dir)
}

// gatedFile takes no turn for Close. The cache of open files lets the user of one directory close
// the files of another, and that must not make it wait for a stalled disk.
type gatedFile struct {
	vfs.File
	entrance
}

func (e entrance) wrap(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return &gatedFile{f, e}, nil
}

func (f *gatedFile) ReadAt(p []byte, off int64) (int, error) {
	defer f.call().Leave()
	return f.File.ReadAt(p, off)
}

func (f *gatedFile) Size() (int64, error) {
	defer f.call().Leave()
	return f.File.Size()
}

func (f *gatedFile) WriteAt(p []byte, off int64) (int, error) {
	defer f.write().Leave()
	return f.File.WriteAt(p, off)
}

func (f *gatedFile) Truncate(size int64) error {
	defer f.write().Leave()
	return f.File.Truncate(size)
}

func (f *gatedFile) Allocate(size int64) error {
	defer f.write().Leave()
	return f.File.Allocate(size)
}

func (f *gatedFile) Sync() error {
	defer f.write().Leave()
	return f.File.Sync()
}
