package tieredloop

import (
	"sync"

	"github.com/highwater/highwater/internal/partition/readcache"
	"github.com/highwater/highwater/internal/partition/remote"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/vfs/scratch"
)

// responseBytes is the memory for remote records that wait for their clients. It holds three of the
// largest responses.
const responseBytes = 24 << 20

func readOptions(o *Options) remote.ReadOptions {
	cache := scratch.New(o.FS, o.Cache.Path, func(err error) {
		o.Log.Warn("could not use the directory of fetch.chunk.cache.path; caching remote records in memory for now", "path", o.Cache.Path, "error", err)
	})
	logDirs := &logDirs{o: o, spaces: map[string]*scratch.Dir{}}
	return remote.ReadOptions{
		Cache: o.Cache, ResponseBytes: responseBytes, SaveResponse: logDirs.save,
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
}

// save uses the first directory that can spare the space.
func (l *logDirs) save(b []byte) readcache.Saved {
	for _, d := range l.o.Replicas().Dirs() {
		if !canSpare(d) {
			continue
		}
		if saved := saveIn(l.spaceIn(d), b); saved != nil {
			return saved
		}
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

func (l *logDirs) spaceIn(d *replica.Dir) *scratch.Dir {
	l.mu.Lock()
	defer l.mu.Unlock()
	path := d.Path()
	if l.spaces[path] == nil {
		l.spaces[path] = scratch.New(l.o.FS, path, func(err error) {
			l.o.Log.Warn("could not keep remote records for slow consumers in a log directory", "path", path, "error", err)
		})
	}
	return l.spaces[path]
}
