//go:build integration

package unfriendly

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
)

// ledger has each record that was sent, and what the clients know about it. A partition has one
// writer at a time, and a value begins with its partition and its number there.
//
// A log is right if it keeps these rules:
//
//  1. It has only records that were sent to it, unchanged, and none that was aborted.
//  2. It has each record that was acknowledged or read, at the offset at which it was first seen.
//     Compaction may remove a record if the log has a later one with its key.
//  3. It has no record twice, unless the writer lacks idempotence.
//  4. Acknowledged records are in the order in which they were sent.
//  5. It has a transaction's records together with those in the other partitions, or not at all.
//
// The first check of a log decides the records whose writer got no answer, unless compaction
// may have removed them. All later checks, also those of copies, must agree with it.
type ledger struct {
	mu     sync.Mutex
	topics map[string]*topic
	// violations are the rules that readers have seen broken.
	violations []error
}

const (
	partitions = 3
	keys       = 20 // in each partition
	noOffset   = -1
)

type topic struct {
	topicKind
	deleted bool
	entries [partitions][]*entry
	groups  map[string]*group
}

type topicKind struct {
	compacted bool
	mayRepeat bool // its writer lacks idempotence
}

// entry is a record.
type entry struct {
	value   string
	offset  int64
	outcome *outcome // shared by the records of a transaction
}

type outcome int

const (
	unknown      outcome = iota
	acknowledged         // or committed
	seen                 // unknown to its writer, but a reader has got it
	aborted
)

// group is what the members of a group have done in a topic.
type group struct {
	read      [partitions]map[int]bool // by the records' numbers
	committed [partitions]int64        // the highest acknowledged commit
}

func newLedger() *ledger { return &ledger{topics: map[string]*topic{}} }

func (l *ledger) addTopic(name string, kind topicKind, groups ...string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	t := &topic{topicKind: kind, groups: map[string]*group{}}
	for _, g := range groups {
		t.groups[g] = &group{read: [partitions]map[int]bool{{}, {}, {}}}
	}
	l.topics[name] = t
}

func (l *ledger) setDeleted(name string, deleted bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.topics[name].deleted = deleted
}

// existing returns the topics that aren't deleted, with their groups.
func (l *ledger) existing() map[string][]string {
	l.mu.Lock()
	defer l.mu.Unlock()
	groups := map[string][]string{}
	for name, t := range l.topics {
		if !t.deleted {
			groups[name] = slices.Sorted(maps.Keys(t.groups))
		}
	}
	return groups
}

// newRecord enters the next record of a partition. Its value is padded with some bytes.
func (l *ledger) newRecord(topic string, partition int32, padding int, o *outcome) *kgo.Record {
	l.mu.Lock()
	defer l.mu.Unlock()
	entries := &l.topics[topic].entries[partition]
	number := len(*entries)
	e := &entry{fmt.Sprintf("%d %d %s%s", partition, number, topic, strings.Repeat(".", padding)), noOffset, o}
	*entries = append(*entries, e)
	return &kgo.Record{Topic: topic, Partition: partition, Key: fmt.Append(nil, number%keys), Value: []byte(e.value)}
}

// find returns the entry of a value that someone has got from a topic.
func (t *topic) find(value []byte) (e *entry, partition int32, number int, err error) {
	_, err = fmt.Sscan(string(value), &partition, &number)
	if err != nil || uint(partition) >= partitions || uint(number) >= uint(len(t.entries[partition])) || t.entries[partition][number].value != string(value) {
		return nil, 0, 0, fmt.Errorf("nobody has sent %.40q", value)
	}
	return t.entries[partition][number], partition, number, nil
}

// place notes the offset of a record, which must never change.
func (e *entry) place(offset int64) error {
	if offset == noOffset {
		return nil
	}
	if e.offset != noOffset && e.offset != offset {
		return fmt.Errorf("%.40q was at offset %d, and is now at %d", e.value, e.offset, offset)
	}
	e.offset = offset
	return nil
}

// see notes that a reader with read_committed has got a record.
func (e *entry) see(offset int64) error {
	switch *e.outcome {
	case aborted:
		return fmt.Errorf("%.40q at offset %d was aborted", e.value, offset)
	case unknown:
		*e.outcome = seen
	}
	return e.place(offset)
}

func (l *ledger) violate(err error) {
	if err != nil {
		l.violations = append(l.violations, err)
	}
}

// noteWritten notes that a broker has acknowledged a record.
func (l *ledger) noteWritten(r *kgo.Record, inTransaction bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e, _, _, err := l.topics[r.Topic].find(r.Value)
	if err != nil {
		l.violate(err)
		return
	}
	l.violate(e.place(r.Offset))
	if !inTransaction {
		*e.outcome = acknowledged
	}
}

// decide notes what a writer knows about a record or a transaction.
func (l *ledger) decide(o *outcome, result outcome) {
	l.mu.Lock()
	defer l.mu.Unlock()
	*o = result
}

// noteRead notes that a group has got a record. Its offset may be noOffset.
func (l *ledger) noteRead(group string, r *kgo.Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	t := l.topics[r.Topic]
	e, partition, number, err := t.find(r.Value)
	if err == nil {
		t.groups[group].read[partition][number] = true
		err = e.see(r.Offset)
	}
	l.violate(err)
}

// noteCommitted notes an acknowledged commit of the offset after a record.
func (l *ledger) noteCommitted(group string, r *kgo.Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	committed := &l.topics[r.Topic].groups[group].committed[r.Partition]
	*committed = max(*committed, r.Offset+1)
}

func (l *ledger) committed(topic, group string) [partitions]int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.topics[topic].groups[group].committed
}

// sent returns the number of records that were sent to each partition of a topic.
func (l *ledger) sent(topic string) (counts [partitions]int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for p, entries := range l.topics[topic].entries {
		counts[p] = len(entries)
	}
	return counts
}

// checkProgress requires that each group has read a newer record from each partition.
func (l *ledger) checkProgress(topic string, sent [partitions]int) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	t := l.topics[topic]
	for name, g := range t.groups {
		for p, entries := range t.entries {
			number := sent[p]
			for number < len(entries) && !g.read[p][number] {
				number++
			}
			if number == len(entries) {
				return fmt.Errorf("group %s has read none of the %d new records of %s-%d", name, len(entries)-sent[p], topic, p)
			}
		}
	}
	return nil
}

func (l *ledger) checkViolations() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return errors.Join(l.violations[:min(len(l.violations), 10)]...)
}

// checkLog applies the rules to all committed records of a topic, by partition and then by offset.
// It returns the first violation.
func (l *ledger) checkLog(topic string, records []*kgo.Record) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	t := l.topics[topic]
	present := map[*entry]bool{}
	var nextNumber [partitions]int
	for _, r := range records {
		e, partition, number, err := t.find(r.Value)
		switch {
		case err != nil:
			return err
		case partition != r.Partition:
			return fmt.Errorf("%.40q is in partition %d", e.value, r.Partition)
		case present[e] && t.mayRepeat:
			continue
		case present[e]:
			return fmt.Errorf("%.40q is repeated at offset %d", e.value, r.Offset)
		case *e.outcome == acknowledged && number < nextNumber[partition]:
			return fmt.Errorf("%.40q at offset %d follows a later record", e.value, r.Offset)
		}
		if err := e.see(r.Offset); err != nil {
			return err
		}
		present[e], nextNumber[partition] = true, max(nextNumber[partition], number+1)
	}
	for _, entries := range t.entries {
		if e := t.firstMissing(entries, func(number int) bool { return present[entries[number]] }); e != nil {
			return fmt.Errorf("%.40q of offset %d is missing", e.value, e.offset)
		}
		for _, e := range entries {
			if *e.outcome == unknown && !t.compacted {
				*e.outcome = aborted
			}
		}
	}
	return nil
}

// checkRead requires that each group has read all records of a topic.
func (l *ledger) checkRead(topic string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	t := l.topics[topic]
	for name, g := range t.groups {
		for p, entries := range t.entries {
			if e := t.firstMissing(entries, func(number int) bool { return g.read[p][number] }); e != nil {
				return fmt.Errorf("group %s has not read %.40q of offset %d", name, e.value, e.offset)
			}
		}
	}
	return nil
}

// firstMissing returns the first entry of a partition that rule 2 demands in vain, or nil.
func (t *topic) firstMissing(entries []*entry, has func(number int) bool) (first *entry) {
	var hasLater [keys]bool
	for number, e := range slices.Backward(entries) {
		exists := *e.outcome == acknowledged || *e.outcome == seen
		replaced := t.compacted && hasLater[number%keys]
		if has(number) {
			hasLater[number%keys] = true
		} else if exists && !replaced {
			first = e
		}
	}
	return first
}

// count returns the number of records with each outcome.
func (l *ledger) count() map[outcome]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	counts := map[outcome]int{}
	for _, t := range l.topics {
		for _, e := range slices.Concat(t.entries[:]...) {
			counts[*e.outcome]++
		}
	}
	return counts
}
