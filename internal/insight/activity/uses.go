package activity

import (
	"slices"
	"time"
)

// Notes has what the handler knows about one request. A nil *Notes records nothing.
type Notes struct {
	used      []note
	errorCode int16
}

type note struct {
	subject
	bytes int64
}

// subject is something that a client uses.
type subject struct {
	name    string
	kind    Kind
	version int16 // only for Old and Refused
}

// Kind says what a client uses, and how.
type Kind uint8

// The kinds.
const (
	Write   Kind = iota // a topic
	Read                // a topic
	Group               // it is a member, or commits offsets
	Old                 // an API's version or a login that Kafka 4 would refuse
	Refused             // an API's version that this node doesn't serve
)

// NoVersion is the version of an old login.
const NoVersion = -1

// Use notes a topic with the bytes of its records, or a group.
func (n *Notes) Use(kind Kind, name string, bytes int) {
	if n == nil {
		return
	}
	s := subject{name: name, kind: kind}
	if last := len(n.used) - 1; last >= 0 && n.used[last].subject == s {
		n.used[last].bytes += int64(bytes)
		return
	}
	n.used = append(n.used, note{s, int64(bytes)})
}

// UseVersion notes an Old or a Refused version.
func (n *Notes) UseVersion(kind Kind, api string, version int16) {
	if n != nil {
		n.used = append(n.used, note{subject: subject{api, kind, version}})
	}
}

// SetError notes an error code of the response, unless it is 0.
func (n *Notes) SetError(code int16) {
	if n != nil && code != 0 {
		n.errorCode = code
	}
}

// keptNotes is the number of notes whose memory is reused. The value is a guess.
const keptNotes = 512

// Reset prepares the notes for another request.
func (n *Notes) Reset() {
	clear(n.used)
	n.used, n.errorCode = n.used[:0], 0
	if cap(n.used) > keptNotes {
		n.used = nil
	}
}

// uses is a set of subjects, in the order of their first use.
type uses struct {
	list      []use
	index     map[subject]int // into list; nil while that is short
	nameBytes int
}

type use struct {
	subject
	bytes counter
	last  time.Duration
}

const (
	maxUnindexed = 8
	// The memory of an element of list, and of one of index with its share of free slots.
	useBytes, indexBytes = 64, 80
)

func (u *uses) find(s *subject) *use {
	if u.index != nil {
		if i, ok := u.index[*s]; ok {
			return &u.list[i]
		}
		return nil
	}
	for i := range u.list {
		if u.list[i].subject == *s {
			return &u.list[i]
		}
	}
	return nil
}

func (u *uses) add(s subject) *use {
	u.list = append(u.list, use{subject: s})
	u.nameBytes += textBytes(s.name)
	if u.index == nil && len(u.list) > maxUnindexed {
		u.index = map[subject]int{}
	}
	for i := len(u.index); u.index != nil && i < len(u.list); i++ {
		u.index[u.list[i].subject] = i
	}
	return &u.list[len(u.list)-1]
}

func (u *uses) size() int { return cap(u.list)*useBytes + len(u.index)*indexBytes + u.nameBytes }

// textBytes allows for the allocator, which rounds sizes up.
func textBytes(s string) int { return len(s) + len(s)/8 + 8 }

// reset keeps only the memory of a short list, because the connection may be idle from now on.
func (u *uses) reset() {
	if u.index != nil {
		u.list = nil
	}
	clear(u.list)
	*u = uses{list: u.list[:0]}
}

// expire removes the subjects that were last used before a moment.
func (u *uses) expire(before time.Duration) {
	expired := func(x use) bool { return x.last < before }
	if !slices.ContainsFunc(u.list, expired) {
		return
	}
	var kept uses
	for _, x := range slices.DeleteFunc(u.list, expired) {
		*kept.add(x.subject) = x
	}
	*u = kept
}
