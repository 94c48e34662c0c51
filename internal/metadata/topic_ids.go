package metadata

import (
	"encoding/binary"

	"github.com/highwater/highwater/internal/kafka"
)

// hashOf returns the key of a topic in Image.topicsByID. Each record of a partition causes several
// searches there. With an idKey, each step of a search would follow a pointer. That costs about a
// fifth of the time for fencing a broker.
func hashOf(id kafka.TopicID) uint64 {
	const odd = 0x9e3779b97f4a7c15 // any large odd number keeps similar IDs apart
	return binary.BigEndian.Uint64(id[:8])*odd + binary.BigEndian.Uint64(id[8:])
}

// sameHash is an immutable list of the topics whose IDs have one hash. It nearly always has one
// element. The zero value is the empty list.
type sameHash struct {
	topic *Topic
	next  *sameHash
}

func (l *sameHash) find(id kafka.TopicID) *Topic {
	for ; l != nil && l.topic != nil; l = l.next {
		if l.topic.ID == id {
			return l.topic
		}
	}
	return nil
}

// with returns the list in which t has the ID. If t is nil, no topic has it.
func (l *sameHash) with(id kafka.TopicID, t *Topic) sameHash {
	out := sameHash{topic: t}
	for ; l != nil && l.topic != nil; l = l.next {
		switch {
		case l.topic.ID == id:
		case out.topic == nil:
			out.topic = l.topic
		default:
			out.next = &sameHash{l.topic, out.next}
		}
	}
	return out
}

// setTopicByID stores t under an ID, or removes the ID if t is nil.
func (i *Image) setTopicByID(id kafka.TopicID, t *Topic) {
	tree, hash := writing(&i.topicsByID), hashOf(id)
	alone := sameHash{topic: t}
	old, _ := tree.Set(hash, alone) // nearly always right, and one search less
	if next := old.with(id, t); next.topic == nil {
		tree.Delete(hash)
	} else if next != alone {
		tree.Set(hash, next)
	}
}
