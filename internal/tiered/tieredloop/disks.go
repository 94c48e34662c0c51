package tieredloop

import (
	"slices"
	"sync"

	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/tiered/readcache"
	"github.com/highwater/highwater/internal/tiered/remote"
	"github.com/highwater/highwater/internal/tiered/scratch"
)

func readOptions(o *Options) remote.ReadOptions {
	cache := scratch.New(o.FS, o.Cache.Path, func(err error) {
		o.Log.Warn("could not use the directory of fetch.chunk.cache.path; caching remote records in memory for now", "path", o.Cache.Path, "error", err)
	})
	logDirs := &logDirs{o: o, spaces: map[string]*scratch.Dir{}, saving: map[string]int{}}
	return remote.ReadOptions{
		Cache: o.Cache, ResponseBytes: o.ResponseBytes, ResponseSavers: len(o.Config().LogDirs), SaveResponse: logDirs.save,
		SaveChunk: func(b []byte) readcache.Saved { return saveIn(cache, b) },
	}
}

func saveIn(dir *scratch.Dir, b []byte) readcache.Saved {
	blob, err := dir.Save(b)
	if err != nil { // the directory has reported it
		return nil
	}
	return blob
}

// logDirs keeps the responses of slow clients. Unlike a cache directory, every broker has one.
type logDirs struct {
	o *Options

	mu     sync.Mutex
	spaces map[string]*scratch.Dir
	saving map[string]int // responses on their way into each directory
}

// save uses the first directory that can spare the space, and prefers one that isn't busy.
func (l *logDirs) save(b []byte) readcache.Saved {
	var paths []string
	for _, d := range l.o.Replicas().Dirs() {
		if canSpare(d) {
			paths = append(paths, d.Path())
		}
	}
	for len(paths) > 0 {
		i, space := l.begin(paths)
		saved := saveIn(space, b)
		l.end(paths[i])
		if saved != nil {
			return saved
		}
		paths = slices.Delete(paths, i, i+1)
	}
	return nil
}

// canSpare keeps responses from making a directory full. The free space is about a second old, and
// margin is more than they take in that time.
func canSpare(d *replica.Dir) bool {
	const margin = 512 << 20
	total, free, err := d.Space().LastStat()
	usage := d.Space().Usage()
	sizeUnknown := err != nil || total <= 0
	return d.Err() == nil && !usage.Full && (sizeUnknown || free > usage.Reserve+margin)
}

// begin counts a save in the least busy of some directories, and returns its index and its space.
func (l *logDirs) begin(paths []string) (int, *scratch.Dir) {
	l.mu.Lock()
	defer l.mu.Unlock()
	path := slices.MinFunc(paths, func(a, b string) int { return l.saving[a] - l.saving[b] })
	l.saving[path]++
	if l.spaces[path] == nil {
		l.spaces[path] = scratch.New(l.o.FS, path, func(err error) {
			l.o.Log.Warn("could not keep remote records for slow consumers in a log directory", "path", path, "error", err)
		})
	}
	return slices.Index(paths, path), l.spaces[path]
}

func (l *logDirs) end(path string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.saving[path]--
}
