package readcache

import (
	"container/list"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/replica"
)

// shelf has the chunks in memory, or those on the disk.
type shelf struct {
	limit, used int64
	wantedBytes int64
	chunks      [worths]list.List // of *chunk, the least recently used first
}

// worth says how likely a chunk will be read. Chunks are evicted in this order. By age alone, those
// that a consumer has just finished would push out those that it reads next.
type worth int

const (
	passed worth = iota // its last reader has gone beyond it
	idle                // it was wanted, but its reader has paused or gone
	wanted              // a reader is in it, or on its way
	worths
)

// chunk is a decoded piece of a segment file.
type chunk struct {
	id   chunkID
	size int

	// These fields don't change after loaded has ended, while the chunk has a pin.
	loaded replica.Wait
	buffer *Buffer
	saved  Saved
	err    error

	ready    bool // loaded has ended
	pins     int  // of its download and of reads; they keep it from being evicted
	shelf    *shelf
	worth    worth
	element  *list.Element // nil after the chunk was dropped
	used     time.Time
	lastRead int64 // the position in the segment
}

type chunkID struct {
	segment  kafka.UUID
	position int64
}

// add makes a chunk the most recently used one of its worth.
func (s *shelf) add(k *chunk, w worth) {
	k.shelf, k.worth, k.element = s, w, s.chunks[w].PushBack(k)
	if w == wanted {
		s.wantedBytes += rounded(k.size)
	}
}

func (s *shelf) remove(k *chunk) {
	s.chunks[k.worth].Remove(k.element)
	k.element = nil
	if k.worth == wanted {
		s.wantedBytes -= rounded(k.size)
	}
}

// move does nothing to a chunk that was dropped.
func (k *chunk) move(to *shelf, w worth) {
	if k.element != nil {
		k.shelf.remove(k)
		to.add(k, w)
	}
}

// oldest returns the least recently used chunk of a worth that has no pin, or nil.
func (s *shelf) oldest(w worth) *chunk {
	for e := s.chunks[w].Front(); e != nil; e = e.Next() {
		if k := e.Value.(*chunk); k.pins == 0 {
			return k
		}
	}
	return nil
}
