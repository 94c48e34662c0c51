package storage

import (
	"container/list"
	"iter"
	"sync"
	"time"
)

// syncLine has the logs of a directory that wait for a periodic sync, in the order of their first
// append since the last one. So the background work only looks at its head, however long it is.
type syncLine struct {
	mu   sync.Mutex // taken last; it also guards each Log.inLine
	logs list.List  // of *Log
}

// linePlace is a log's relation to the syncLine of its directory.
type linePlace struct {
	member bool          // the directory lists the log; others get no periodic syncs
	at     *list.Element // nil while the log doesn't wait
	since  time.Time     // of its first append after its last sync
}

// join must be called when the directory begins to list a log. Its recovery may already have found
// records that need a sync.
func (q *syncLine) join(l *Log) {
	q.mu.Lock()
	defer q.mu.Unlock()
	l.inLine.member = true
	if l.written.Load() && l.inLine.at == nil {
		l.inLine.at = q.logs.PushBack(l)
	}
}

// leave must be called when the directory no longer lists a log.
func (q *syncLine) leave(l *Log) {
	q.mu.Lock()
	defer q.mu.Unlock()
	l.inLine.member = false
	q.removeLocked(l)
}

// pushBack puts a log at the end of the line, also if it is in line already.
func (q *syncLine) pushBack(l *Log, since time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.removeLocked(l)
	l.written.Store(true)
	l.inLine.since = since
	if l.inLine.member {
		l.inLine.at = q.logs.PushBack(l)
	}
}

// synced takes a log out of the line until its next append.
func (q *syncLine) synced(l *Log) {
	q.mu.Lock()
	defer q.mu.Unlock()
	l.written.Store(false)
	q.removeLocked(l)
}

func (q *syncLine) removeLocked(l *Log) {
	if l.inLine.at != nil {
		q.logs.Remove(l.inLine.at)
		l.inLine.at = nil
	}
}

func (q *syncLine) len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.logs.Len()
}

// waiting yields the logs from the head on, each with the time since which it waits. It drops those
// that have failed. The line is locked meanwhile.
func (q *syncLine) waiting() iter.Seq2[*Log, time.Time] {
	return func(yield func(*Log, time.Time) bool) {
		q.mu.Lock()
		defer q.mu.Unlock()
		for at := q.logs.Front(); at != nil; {
			l := at.Value.(*Log)
			at = at.Next()
			if l.Err() != nil {
				q.removeLocked(l)
			} else if !yield(l, l.inLine.since) {
				return
			}
		}
	}
}
