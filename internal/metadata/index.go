package metadata

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
)

// Index finds partitions in the working copy of a Delta, by broker and by trait. Each replayed
// record updates it. It is no part of an Image, so only the Delta that asks for it pays: 8 bytes
// for each replica, and one pass over all partitions to build it.
type Index struct {
	delta    *Delta
	classify func(*Partition) Traits

	// An indexKey has a topic's number instead of a pointer. That halves its size, and leaves
	// nothing for the garbage collector to scan.
	topics  []*Topic // by number; nil at the numbers in free
	numbers map[kafka.TopicID]int32
	free    []int32
	// copies has the numbers of the topics that the Delta has created or copied since dropCopies.
	copies map[int32]bool

	// ranks spare most comparisons of names. A topic's rank, by its number, is never above that of
	// a topic with a later name. A new topic shares the rank of the one before it, until rank runs.
	ranks    []int32
	unranked int // how many topics were created since then

	byBroker map[kafka.BrokerID]*keySet // has no empty sets
	byTrait  [8]keySet                  // by the number of the trait's bit

	scratch Partition // for classify, whose argument escapes
}

// Traits is a set of properties of a partition, one in each bit. The user of an Index defines them.
type Traits uint8

// Selection describes the partitions that have one of the traits, or involve one of the brokers. A
// partition involves its replicas, its leader, and the members of its ISR and its ELR.
type Selection struct {
	Traits  Traits
	Brokers []kafka.BrokerID
}

// Selected is a partition that an Index has found.
type Selected struct {
	Topic *Topic
	ID    int32
	Partition
}

// NewIndex builds the index of the working copy. It replaces any earlier one. If classify changes
// its answer for some partitions, Reclassify must be called before the next record.
func (d *Delta) NewIndex(classify func(*Partition) Traits) *Index {
	d.index = &Index{delta: d, classify: classify}
	d.index.build()
	return d.index
}

func (x *Index) build() {
	img := x.delta.img
	x.topics, x.numbers, x.free = make([]*Topic, 0, img.NumTopics()), make(map[kafka.TopicID]int32, img.NumTopics()), nil
	x.ranks, x.unranked = make([]int32, 0, img.NumTopics()), 0
	x.copies = map[int32]bool{}
	x.byBroker, x.byTrait = map[kafka.BrokerID]*keySet{}, [8]keySet{}
	var brokers []kafka.BrokerID
	for t := range img.Topics() {
		key := indexKey{topic: int32(len(x.topics))}
		x.topics, x.ranks, x.numbers[t.ID] = append(x.topics, t), append(x.ranks, key.topic), key.topic
		x.copies[key.topic] = true // an aborted transaction may return to the Delta's own ones
		for key.partition, x.scratch = range t.Partitions() {
			brokers = appendInvolved(brokers[:0], &x.scratch)
			for _, id := range brokers {
				x.setOf(id).push(key)
			}
			for bit, traits := 0, x.classify(&x.scratch); traits != 0; bit, traits = bit+1, traits>>1 {
				if traits&1 != 0 {
					x.byTrait[bit].push(key)
				}
			}
		}
	}
}

// Select yields the selected partitions in the order of Image.Topics and Topic.Partitions. It
// reuses the value that it yields. No record may be replayed meanwhile.
func (x *Index) Select(s Selection) iter.Seq[*Selected] {
	return func(yield func(*Selected) bool) {
		sets, total := x.setsOf(s)
		if total == 0 {
			return
		}
		if len(sets) > 1 && total > x.delta.img.partitions/sortCost {
			x.scan(s, yield)
			return
		}
		found := new(Selected)
		for _, page := range x.union(sets) {
			for _, key := range page {
				found.Topic, found.ID = x.topics[key.topic], key.partition
				found.Partition, _ = found.Topic.Partition(key.partition)
				if !yield(found) {
					return
				}
			}
		}
	}
}

// sortCost is how many partitions a scan passes in the time that union takes for one key. The value
// is a guess.
const sortCost = 8

// setsOf returns the sets of a selection that aren't empty, and the sum of their sizes.
func (x *Index) setsOf(s Selection) (sets []*keySet, total int) {
	add := func(set *keySet) {
		if set != nil && set.size > 0 {
			sets, total = append(sets, set), total+set.size
		}
	}
	for _, id := range s.Brokers {
		add(x.byBroker[id])
	}
	for bit := range x.byTrait {
		if s.Traits&(1<<bit) != 0 {
			add(&x.byTrait[bit])
		}
	}
	return sets, total
}

// union returns pages with the keys of all sets, in order.
func (x *Index) union(sets []*keySet) [][]indexKey {
	if len(sets) == 1 {
		return sets[0].pages
	}
	var keys []indexKey
	for _, set := range sets {
		for _, page := range set.pages {
			keys = append(keys, page...)
		}
	}
	slices.SortFunc(keys, x.compare)
	return [][]indexKey{slices.Compact(keys)}
}

// scan implements Select by reading all partitions.
func (x *Index) scan(s Selection, yield func(*Selected) bool) {
	sorted := slices.Sorted(slices.Values(s.Brokers))
	wanted := func(id kafka.BrokerID) bool {
		_, ok := slices.BinarySearch(sorted, id)
		return ok
	}
	var brokers []kafka.BrokerID
	found := new(Selected)
	for found.Topic = range x.delta.img.Topics() {
		for found.ID, found.Partition = range found.Topic.Partitions() {
			brokers = appendInvolved(brokers[:0], &found.Partition)
			selected := slices.ContainsFunc(brokers, wanted) || x.classify(&found.Partition)&s.Traits != 0
			if selected && !yield(found) {
				return
			}
		}
	}
}

// Brokers returns the brokers that any partition involves, in ascending order.
func (x *Index) Brokers() []kafka.BrokerID { return slices.Sorted(maps.Keys(x.byBroker)) }

// Reclassify updates some traits of the partitions that involve one of the brokers.
func (x *Index) Reclassify(which Traits, brokers []kafka.BrokerID) {
	for p := range x.Select(Selection{Brokers: brokers}) {
		x.setTraits(indexKey{x.numbers[p.Topic.ID], p.ID}, which, x.classify(&p.Partition))
	}
}

// indexed is what an Index has about one partition. It is zero if the partition doesn't exist.
type indexed struct {
	traits  Traits
	brokers []kafka.BrokerID
}

// read returns what the index must have about a partition. It appends the brokers to buf.
func (x *Index) read(t *Topic, id int32, buf []kafka.BrokerID) indexed {
	var exists bool
	if x.scratch, exists = t.Partition(id); !exists {
		return indexed{}
	}
	return indexed{x.classify(&x.scratch), appendInvolved(buf, &x.scratch)}
}

// setPartition is Topic.set for a topic in the index.
func (x *Index) setPartition(t *Topic, id int32, p *Partition) error {
	var buf [2][8]kafka.BrokerID
	before := x.read(t, id, buf[0][:0])
	if err := t.set(id, p, x.delta.token); err != nil {
		return err
	}
	x.update(indexKey{x.numbers[t.ID], id}, before, x.read(t, id, buf[1][:0]))
	return nil
}

func (x *Index) removeTopic(t *Topic) {
	number := x.numbers[t.ID]
	var buf [8]kafka.BrokerID
	for id := range t.Partitions() {
		x.update(indexKey{number, id}, x.read(t, id, buf[:0]), indexed{})
	}
	delete(x.numbers, t.ID)
	delete(x.copies, number)
	x.topics[number], x.free = nil, append(x.free, number)
}

func (x *Index) update(key indexKey, before, after indexed) {
	for _, id := range before.brokers {
		if slices.Contains(after.brokers, id) {
			continue
		}
		set := x.byBroker[id]
		set.remove(key, x.compare)
		if set.size == 0 {
			delete(x.byBroker, id)
		}
	}
	for _, id := range after.brokers {
		if !slices.Contains(before.brokers, id) {
			x.setOf(id).add(key, x.compare)
		}
	}
	x.setTraits(key, before.traits^after.traits, after.traits)
}

// setTraits stores the bits of traits that are in which.
func (x *Index) setTraits(key indexKey, which, traits Traits) {
	for bit := range x.byTrait {
		switch mask := Traits(1) << bit; {
		case which&mask == 0:
		case traits&mask != 0:
			x.byTrait[bit].add(key, x.compare)
		default:
			x.byTrait[bit].remove(key, x.compare)
		}
	}
}

// putTopic notes a topic that the Delta has just stored: a new one, or the copy for a change.
func (x *Index) putTopic(t *Topic) {
	n, known := x.numbers[t.ID]
	if !known {
		n = x.addTopic(t)
	}
	x.topics[n], x.copies[n] = t, true
}

// addTopic gives a new topic its number and its rank.
func (x *Index) addTopic(t *Topic) (n int32) {
	if last := len(x.free) - 1; last >= 0 {
		n, x.free = x.free[last], x.free[:last]
	} else {
		n, x.topics, x.ranks = int32(len(x.topics)), append(x.topics, nil), append(x.ranks, 0)
	}
	x.numbers[t.ID], x.ranks[n] = n, 0
	reading(&x.delta.img.topics).Descend(t.Name, func(_ string, before *Topic) bool {
		x.ranks[n] = x.ranks[x.numbers[before.ID]]
		return before == t
	})
	x.unranked++
	if x.unranked > len(x.numbers)/rankCost {
		x.rank()
	}
	return n
}

// rankCost is how many topics are ranked for each new one, on average. The value is a guess.
const rankCost = 8

// rank gives each topic a rank of its own.
func (x *Index) rank() {
	var next int32
	for t := range x.delta.img.Topics() {
		x.ranks[x.numbers[t.ID]] = next
		next++
	}
	x.unranked = 0
}

// dropCopies replaces the Delta's former topics with those of the image that it now shares.
func (x *Index) dropCopies() {
	for n := range x.copies { // any order
		x.topics[n] = x.delta.img.TopicByID(x.topics[n].ID)
	}
	x.copies = map[int32]bool{}
}

func (x *Index) setOf(id kafka.BrokerID) *keySet {
	set := x.byBroker[id]
	if set == nil {
		set = new(keySet)
		x.byBroker[id] = set
	}
	return set
}

func (x *Index) compare(a, b indexKey) int {
	if a.topic == b.topic {
		return cmp.Compare(a.partition, b.partition)
	}
	if order := cmp.Compare(x.ranks[a.topic], x.ranks[b.topic]); order != 0 {
		return order
	}
	return strings.Compare(x.topics[a.topic].Name, x.topics[b.topic].Name)
}

// appendInvolved appends the brokers that p involves to an empty list, each once. They are usually
// just the replicas, but Kafka keeps a removed replica in the ELR.
func appendInvolved(list []kafka.BrokerID, p *Partition) []kafka.BrokerID {
	for _, ids := range [...][]kafka.BrokerID{p.Replicas, p.ISR, p.ELR} {
		for _, id := range ids {
			if !slices.Contains(list, id) {
				list = append(list, id)
			}
		}
	}
	if p.Leader != kafka.NoBroker && !slices.Contains(list, p.Leader) {
		list = append(list, p.Leader)
	}
	return list
}
