package cutlog

// A group's position says where it goes on in a partition: a committed offset, or the start offset
// of a share partition. The positions after a cut may be ahead of their output, so they must go.
// But dropping them can move a group forward: it may have been reset since, or have no earlier
// position, so that auto.offset.reset decides. So each later position is compared with the one that
// the log has so far:
//
//  1. If there is none, or if its records are deleted, the partition's start replaces the later
//     one. Nothing shows where the group has begun.
//  2. A lower one stays, unless it is in a transaction that the cut aborts.
//  3. Any other is dropped.
//
// Each record's fate depends only on the records before it, as the cut leaves them. So a rewrite
// that was interrupted comes to the same result.

import (
	"maps"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/cut"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/schema"
)

// progress is a record with a position, or its tombstone.
type progress struct {
	key     string // the same for all records about one position
	group   string
	at      kafka.Offset
	offset  kafka.Offset // the position; negative if there is none
	value   schema.Record
	version int16
	// These are only set for a committed offset.
	partition kafka.TopicPartition
	commit    *schema.OffsetCommitValue
}

// keyOf leaves out the type, because a share partition has snapshots and updates.
func keyOf(rec *record.Record) []byte { return rec.Key[min(len(rec.Key), 2):] }

// progressOf returns false for other records, and for those that no coordinator could read.
func progressOf(topic string, rec *record.Record) (p progress, ok bool) {
	log := schema.LogGroup
	if topic == kafka.ShareGroupStateTopic {
		log = schema.LogShare
	}
	key, _ := schema.ReadKey(log, rec.Key)
	switch k := key.(type) {
	case *schema.OffsetCommitKey:
		p.group, p.partition = k.Group, kafka.TopicPartition{Topic: k.Topic, Partition: k.Partition}
	case *schema.ShareSnapshotKey:
		p.group = k.GroupID
	case *schema.ShareUpdateKey:
		p.group = k.GroupID
	default:
		return p, false
	}
	p.key, p.at, p.offset = string(keyOf(rec)), rec.Offset, kafka.NoOffset
	if rec.Value == nil {
		return p, true
	}
	p.value, p.version, _ = schema.ReadValue(log, key.Info().ID, rec.Value)
	switch v := p.value.(type) {
	case *schema.OffsetCommitValue:
		p.offset, p.commit = v.Offset, v
	case *schema.ShareSnapshotValue:
		p.offset = v.StartOffset
	case *schema.ShareUpdateValue:
		p.offset = v.StartOffset
	}
	return p, p.value != nil
}

// positions replays a coordinator's log as it is after the cut.
type positions struct {
	edit    *Edit
	only    map[string]bool // the keys that matter; nil for all
	current map[string]progress
	pending map[kafka.ProducerID][]progress
	// later has the keys with a position after the cut. unknown is set if the part of the log that
	// was read has nothing earlier for one of them.
	later   map[string]bool
	unknown bool
	values  map[kafka.Offset][]byte // see Edit.values
	first   kafka.Offset            // of the first batch with one of them
	// The groups that rule 1 applies to have restarted.
	back, restarted map[string]bool
	// copied has the last commit of each key after the cut, as it was.
	copied map[string]progress
}

// findPositions decides on the positions from an offset on. It reads the whole log only for a group
// that has not committed just before the cut.
func (r Reader) findPositions(e *Edit, from kafka.Offset) error {
	p, err := r.replay(e, from, nil)
	if start := r.Log.LogStartOffset(); err == nil && p.unknown && start < from {
		p, err = r.replay(e, start, p.later)
	}
	e.values, e.From = p.values, min(e.From, p.first)
	e.Moved = cut.Moved{Back: slices.Sorted(maps.Keys(p.back)), Restarted: slices.Sorted(maps.Keys(p.restarted)), Repeats: p.repeats()}
	return err
}

// repeats returns cut.Moved.Repeats, with one range for each partition.
func (p *positions) repeats() (all map[string][]cut.Repeat) {
	type place struct {
		topic string
		kafka.TopicIDPartition
	}
	index := map[place]int{}
	for _, key := range slices.Sorted(maps.Keys(p.copied)) {
		was, now := p.copied[key], p.current[key]
		if now.commit == nil || now.offset < 0 || now.offset >= was.offset {
			continue
		}
		if all == nil {
			all = map[string][]cut.Repeat{}
		}
		at := place{was.partition.Topic, kafka.TopicIDPartition{TopicID: was.commit.TopicID, Partition: was.partition.Partition}}
		if _, known := index[at]; !known {
			index[at], all[at.topic] = len(all[at.topic]), append(all[at.topic], cut.Repeat{})
		}
		joined := &all[at.topic][index[at]]
		*joined = joined.Join(cut.Repeat{TopicIDPartition: at.TopicIDPartition, From: now.offset, To: was.offset})
	}
	return all
}

func (r Reader) replay(e *Edit, from kafka.Offset, only map[string]bool) (*positions, error) {
	p := &positions{
		edit: e, only: only, first: e.From, current: map[string]progress{}, pending: map[kafka.ProducerID][]progress{},
		later: map[string]bool{}, values: map[kafka.Offset][]byte{}, back: map[string]bool{}, restarted: map[string]bool{},
		copied: map[string]progress{},
	}
	return p, r.scan(from, p.addBatch)
}

func (p *positions) addBatch(b record.Batch) error {
	if b.Control() {
		if _, commits := commitMarker(b); commits {
			for _, x := range p.pending[b.ProducerID()] {
				p.set(x)
			}
		}
		delete(p.pending, b.ProducerID())
		return nil
	}
	for rec, err := range b.All() {
		if err != nil {
			return err
		}
		if p.only != nil && !p.only[string(keyOf(rec))] {
			continue
		}
		switch x, ok := progressOf(p.edit.partition.Topic, rec); {
		case !ok:
		case x.value != nil && p.takesBack(b, rec, x):
			if err := p.takeBack(b, x); err != nil {
				return err
			}
		case b.Transactional():
			p.pending[b.ProducerID()] = append(p.pending[b.ProducerID()], x)
		default:
			p.set(x)
		}
	}
	return nil
}

// set does what a coordinator does. The later record wins, even if the other's transaction ends
// after it.
func (p *positions) set(x progress) {
	old, known := p.current[x.key]
	if _, isUpdate := x.value.(*schema.ShareUpdateValue); isUpdate {
		if x.offset < 0 { // it leaves the start offset as it is
			return
		}
		x.value = old.value // the last snapshot, which has the state's epoch
	}
	if !known || old.at < x.at {
		p.current[x.key] = x
	}
}

// takesBack reports whether a position is after the cut.
func (p *positions) takesBack(b record.Batch, rec *record.Record, x progress) bool {
	if b.Transactional() {
		return p.edit.Aborts(b)
	}
	// A coordinator moves the offsets of kept topics to other keys, and leaves them their time.
	// Only a client without topic IDs can choose that time.
	movedOldCommit := x.commit != nil && !x.commit.TopicID.IsZero() && p.edit.cut.KeepsOffsets(x.commit.CommitTimestamp)
	return !p.edit.cut.KeepsOffsets(rec.Timestamp) && !movedOldCommit && b.Magic() >= 2
}

// takeBack applies the rules to a position after the cut.
func (p *positions) takeBack(b record.Batch, x progress) error {
	old, known := p.current[x.key]
	if !known || otherTopic(old.commit, x.commit) {
		old = progress{offset: kafka.NoOffset}
	}
	p.later[x.key], p.unknown = true, p.unknown || !known
	if x.commit != nil { // a share partition moves up to the start of its log by itself
		p.copied[x.key] = x
	}
	start := min(p.startOf(x), x.offset)
	switch restarts := x.offset >= 0 && old.offset < start; {
	case restarts:
		p.restarted[x.group] = true
		return p.replace(b, x, start, old)
	case b.Transactional():
	case x.commit != nil && x.offset < old.offset:
		p.back[x.group] = true
		p.set(x)
		return nil
	case x.commit == nil && resetsShare(old, x):
		if old.offset >= 0 {
			p.back[x.group] = true
		}
		return p.replace(b, x, lowest(old.offset, x.offset), old)
	}
	if !b.Transactional() {
		p.change(b, x, nil)
	}
	if x.offset >= 0 && x.offset != old.offset {
		p.back[x.group] = true
	}
	return nil
}

// otherTopic reports whether two commits are for different topics of one name.
func otherTopic(a, b *schema.OffsetCommitValue) bool {
	return a != nil && b != nil && !a.TopicID.IsZero() && !b.TopicID.IsZero() && a.TopicID != b.TopicID
}

// startOf returns the start of the partition that a position is in. A share partition moves up to
// the start of its log by itself.
func (p *positions) startOf(x progress) kafka.Offset {
	if x.commit == nil {
		return 0
	}
	return p.edit.cut.StartOf(x.commit.TopicID, x.partition)
}

// resetsShare reports whether a record creates a share partition's state, or sets it back. After a
// reset, even the records above the old start offset are no longer finished.
func resetsShare(old, x progress) bool {
	before, hadSnapshot := old.value.(*schema.ShareSnapshotValue)
	now, isSnapshot := x.value.(*schema.ShareSnapshotValue)
	newState := isSnapshot && (!hadSnapshot || before.StateEpoch != now.StateEpoch)
	return newState || (0 <= x.offset && x.offset < old.offset)
}

// lowest returns the lower of two positions, or the only one.
func lowest(a, b kafka.Offset) kafka.Offset {
	if a < 0 || b < 0 {
		return max(a, b)
	}
	return min(a, b)
}

// replace gives a record another position, and drops what it says about the records after that.
func (p *positions) replace(b record.Batch, x progress, offset kafka.Offset, old progress) error {
	before, err := schema.AppendValue(nil, x.value, x.version)
	if err != nil {
		return err
	}
	finished := int32(min(offset, 0)) // unknown without a position
	switch v := x.value.(type) {
	case *schema.OffsetCommitValue:
		v.Offset, v.LeaderEpoch, v.Metadata = offset, int32(kafka.NoLeaderEpoch), ""
		if old.commit != nil {
			v.Metadata = old.commit.Metadata
		}
	case *schema.ShareSnapshotValue:
		v.StartOffset, v.DeliveryCompleteCount, v.StateBatches = offset, finished, nil
	case *schema.ShareUpdateValue:
		v.StartOffset, v.DeliveryCompleteCount, v.StateBatches = offset, finished, nil
	}
	x.offset = offset
	p.set(x)
	value, err := schema.AppendValue(nil, x.value, x.version)
	if b.Transactional() || !slices.Equal(value, before) {
		p.change(b, x, value)
	}
	return err
}

func (p *positions) change(b record.Batch, x progress, value []byte) {
	p.values[x.at], p.first = value, min(p.first, b.BaseOffset())
}

// changePositions returns a batch of a group's coordinator as it is after the cut, or nil if it
// stays as it is. Of an aborted batch, only the replaced records remain, outside the transaction.
func (e *Edit) changePositions(b record.Batch) (record.Batch, error) {
	changes := false
	for offset := b.BaseOffset(); offset <= b.LastOffset() && !changes; offset++ {
		_, changes = e.values[offset]
	}
	if !changes {
		return nil, nil
	}
	o := record.OptionsOf(b)
	if o.Transactional {
		o.Transactional, o.ProducerID, o.ProducerEpoch, o.BaseSequence = false, kafka.NoProducerID, kafka.NoProducerEpoch, kafka.NoSequence
	}
	return rebuild(b, o, func(rec *record.Record) bool {
		value, changed := e.values[rec.Offset]
		if changed {
			rec.Value = value
			return value != nil
		}
		return !b.Transactional()
	})
}
