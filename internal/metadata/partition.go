package metadata

import (
	"fmt"
	"iter"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
)

// RecoveryState indicates whether a partition's leader was elected uncleanly and still has to
// recover.
type RecoveryState int8

// Kafka's LeaderRecoveryState.
const (
	Recovered  RecoveryState = 0
	Recovering RecoveryState = 1
)

// Partition is the state of one partition. Its slices belong to the Image and must not be modified.
type Partition struct {
	Leader         kafka.BrokerID // NoBroker if there is none
	LeaderEpoch    kafka.LeaderEpoch
	PartitionEpoch kafka.PartitionEpoch
	Recovery       RecoveryState
	Replicas       []kafka.BrokerID // in order of preference
	ISR            []kafka.BrokerID
	Removing       []kafka.BrokerID // replicas being removed by a reassignment
	Adding         []kafka.BrokerID // replicas being added by a reassignment
	ELR            []kafka.BrokerID // outside the ISR, but complete up to the high watermark (KIP-966)
	LastKnownELR   []kafka.BrokerID
	// Directories contains the log directory of each entry in Replicas. It is nil if all of them
	// are DirMigrating, as before 3.7-IV2.
	Directories []kafka.DirectoryID
	// CleanSince is a leader epoch after which every leader came from the ISR or the ELR. No record
	// stores it. After loading a snapshot it is the current epoch, so it may differ between nodes.
	CleanSince kafka.LeaderEpoch
	// LastUnclean is the kind of the election that has set CleanSince. No record stores it either.
	LastUnclean UncleanKind
}

// UncleanKind says why a replica that may lack records has become the leader.
type UncleanKind int8

// The kinds. A partition has the zero value after a snapshot, and before its first such election.
const (
	// Automatic elections need no command: the last known leader has returned, or a replica that
	// lacks records has waited long enough.
	Automatic UncleanKind = iota + 1
	// Forced elections are all others. They need a command or unclean.leader.election.enable,
	// unless a replica lacks records and the controller could compare all copies.
	Forced
)

// Incomplete reports whether a broker has reported that its replica lacks records.
func (p *Partition) Incomplete(id kafka.BrokerID) bool {
	_, ok := extension.IncompleteEnd(p.Directory(id))
	return ok
}

// Ranked reports whether an incomplete replica may lead if no running one has a better copy.
func (p *Partition) Ranked(id kafka.BrokerID) bool { return p.Directory(id) == extension.RankedDir }

// Barred reports whether an incomplete replica must not lead while another may have its records.
func (p *Partition) Barred(id kafka.BrokerID) bool { return p.Incomplete(id) && !p.Ranked(id) }

// Trusted returns the replicas whose copies a leaderless partition goes on from, because Kafka
// would elect them. It returns nil if the partition waits for a whole member of the ISR or the ELR.
func (p *Partition) Trusted() []kafka.BrokerID {
	eligible := slices.Concat(p.ISR, p.ELR)
	switch {
	case len(eligible) == 0:
		return p.LastKnownELR
	case slices.ContainsFunc(eligible, func(id kafka.BrokerID) bool { return !p.Incomplete(id) }):
		return nil
	}
	return eligible
}

// Directory returns the log directory of a broker's replica, or DirMigrating if it is unknown.
func (p *Partition) Directory(id kafka.BrokerID) kafka.DirectoryID {
	if i := slices.Index(p.Replicas, id); i >= 0 && i < len(p.Directories) {
		return p.Directories[i]
	}
	return kafka.DirMigrating
}

// Unreported reports whether a broker has a replica whose log directory is unknown.
func (p *Partition) Unreported(id kafka.BrokerID) bool {
	d := p.Directory(id)
	return p.HasReplica(id) && (d == kafka.DirUnassigned || d == kafka.DirMigrating)
}

// HasReplica reports whether a broker has a replica.
func (p *Partition) HasReplica(id kafka.BrokerID) bool { return slices.Contains(p.Replicas, id) }

// InISR reports whether a broker is in the ISR.
func (p *Partition) InISR(id kafka.BrokerID) bool { return slices.Contains(p.ISR, id) }

// Reassigning reports whether a reassignment is in progress.
func (p *Partition) Reassigning() bool { return len(p.Adding) > 0 || len(p.Removing) > 0 }

// Equal reports whether all fields except CleanSince and LastUnclean are equal.
func (p *Partition) Equal(q *Partition) bool {
	return p.Leader == q.Leader && p.LeaderEpoch == q.LeaderEpoch && p.PartitionEpoch == q.PartitionEpoch && p.Recovery == q.Recovery &&
		slices.Equal(p.Replicas, q.Replicas) && slices.Equal(p.ISR, q.ISR) && slices.Equal(p.Removing, q.Removing) &&
		slices.Equal(p.Adding, q.Adding) && slices.Equal(p.ELR, q.ELR) && slices.Equal(p.LastKnownELR, q.LastKnownELR) &&
		slices.Equal(p.Directories, q.Directories)
}

// Topic is one topic with its partitions.
type Topic struct {
	Name string
	ID   kafka.TopicID

	// chunks contains the partitions in groups of chunkSize, allowing a change to copy one chunk
	// instead of the whole topic. A chunk is nil if it contains no partitions.
	chunks []*chunk
	count  int
	owner  *token
}

// token marks the objects that a Delta has created and may therefore modify in place.
type token struct {
	chunks []*chunk // those that it marks, until they are trimmed or nobody will trim them
}

const (
	// A broker's failure changes a few partitions in most topics, and every node copies their
	// chunks. So a chunk is small, but still large enough that its header hardly counts.
	chunkBits = 4
	chunkSize = 1 << chunkBits
	// maxPartition is the highest partition number. Without a limit, a corrupt record could cause a
	// table with 2^31 entries to be allocated. The limit is 16 times the number of partitions in
	// the largest known clusters.
	maxPartition = 1 << 24
	maxReplicas  = 1<<16 - 1
)

// chunk holds up to chunkSize partitions in three allocations without pointers. This leaves nothing
// for the garbage collector to scan, even with a million partitions. The elements of ids and dirs
// are never overwritten, so the copies of a chunk can share its dirs.
type chunk struct {
	owner *token
	slots []slot
	ids   []kafka.BrokerID    // replicas, ISR and the other lists of each slot, concatenated
	dirs  []kafka.DirectoryID // directories of each slot
}

type slot struct {
	leader         kafka.BrokerID
	leaderEpoch    kafka.LeaderEpoch
	cleanSince     kafka.LeaderEpoch
	partitionEpoch kafka.PartitionEpoch
	ids, dirs      uint32 // start of the slot's lists
	counts         [6]uint16
	nDirs          uint16
	recovery       RecoveryState
	lastUnclean    UncleanKind
	exists         bool
	isrShared      bool // the ISR equals the replicas and isn't stored separately
}

// The lists of a slot, in storage order.
const (
	listReplicas = iota
	listISR
	listRemoving
	listAdding
	listELR
	listLastELR
)

// numIDs returns how many elements of ids the slot refers to.
func (s *slot) numIDs() (n int) {
	for i, c := range s.counts {
		if i != listISR || !s.isrShared {
			n += int(c)
		}
	}
	return n
}

// Len returns the number of partitions.
func (t *Topic) Len() int { return t.count }

// Partition returns the state of one partition. ok is false if it doesn't exist.
func (t *Topic) Partition(id int32) (p Partition, ok bool) {
	if id < 0 || int(id>>chunkBits) >= len(t.chunks) {
		return Partition{}, false
	}
	c := t.chunks[id>>chunkBits]
	i := int(id & (chunkSize - 1))
	if c == nil || i >= len(c.slots) || !c.slots[i].exists {
		return Partition{}, false
	}
	return c.get(i), true
}

// places reports whether a partition exists, and has the leader and the replicas of p.
func (t *Topic) places(id int32, p *Partition) bool {
	now, ok := t.Partition(id)
	return ok && now.Leader == p.Leader && slices.Equal(now.Replicas, p.Replicas)
}

// Has reports whether a partition exists.
func (t *Topic) Has(id int32) bool {
	if id < 0 || int(id>>chunkBits) >= len(t.chunks) {
		return false
	}
	c := t.chunks[id>>chunkBits]
	i := int(id & (chunkSize - 1))
	return c != nil && i < len(c.slots) && c.slots[i].exists
}

// Partitions yields the partitions in ascending order.
func (t *Topic) Partitions() iter.Seq2[int32, Partition] {
	return func(yield func(int32, Partition) bool) {
		for n, c := range t.chunks {
			if c == nil {
				continue
			}
			for i := range c.slots {
				if c.slots[i].exists && !yield(int32(n<<chunkBits|i), c.get(i)) {
					return
				}
			}
		}
	}
}

func (c *chunk) get(i int) Partition {
	s := &c.slots[i]
	p := Partition{Leader: s.leader, LeaderEpoch: s.leaderEpoch, PartitionEpoch: s.partitionEpoch, Recovery: s.recovery, CleanSince: s.cleanSince, LastUnclean: s.lastUnclean}
	at := s.ids
	take := func(list int) []kafka.BrokerID {
		n := uint32(s.counts[list])
		if n == 0 {
			return nil
		}
		a := c.ids[at : at+n : at+n]
		at += n
		return a
	}
	p.Replicas = take(listReplicas)
	if s.isrShared {
		p.ISR = p.Replicas
	} else {
		p.ISR = take(listISR)
	}
	p.Removing, p.Adding = take(listRemoving), take(listAdding)
	p.ELR, p.LastKnownELR = take(listELR), take(listLastELR)
	if s.nDirs > 0 {
		end := s.dirs + uint32(s.nDirs)
		p.Directories = c.dirs[s.dirs:end:end]
	}
	return p
}

// put stores p in slot i of a modifiable chunk. It only ever appends to ids and dirs, so the slices
// returned earlier by get remain valid.
func (c *chunk) put(i int, p *Partition) error {
	if i >= len(c.slots) {
		if i >= cap(c.slots) {
			grown := make([]slot, i+1, min(chunkSize, max(i+1, 2*cap(c.slots))))
			copy(grown, c.slots)
			c.slots = grown
		}
		c.slots = c.slots[:i+1]
	}
	s := &c.slots[i]
	if s.exists { // the active controller never trims its chunks
		c.compact(func(live, size int) bool { return size > 3*live })
	}
	before := *s
	*s = slot{
		leader: p.Leader, leaderEpoch: p.LeaderEpoch, partitionEpoch: p.PartitionEpoch, recovery: p.Recovery, exists: true,
		ids: uint32(len(c.ids)), dirs: uint32(len(c.dirs)), isrShared: slices.Equal(p.Replicas, p.ISR), cleanSince: p.CleanSince,
		lastUnclean: p.LastUnclean,
	}
	for list, l := range [...][]kafka.BrokerID{p.Replicas, p.ISR, p.Removing, p.Adding, p.ELR, p.LastKnownELR} {
		if len(l) > maxReplicas {
			return fmt.Errorf("too many replicas: %d", len(l))
		}
		s.counts[list] = uint16(len(l))
		if list != listISR || !s.isrShared {
			c.ids = append(c.ids, l...)
		}
	}
	if len(p.Directories) > maxReplicas {
		return fmt.Errorf("too many directories: %d", len(p.Directories))
	}
	if before.exists && slices.Equal(c.dirs[before.dirs:][:before.nDirs], p.Directories) {
		// Directories are most of a partition's bytes, and an election doesn't change them.
		s.dirs, s.nDirs = before.dirs, before.nDirs
		return nil
	}
	for _, d := range p.Directories {
		if d != kafka.DirMigrating {
			s.nDirs = uint16(len(p.Directories))
			c.dirs = append(c.dirs, p.Directories...)
			break
		}
	}
	return nil
}

// copy returns a copy of the chunk that owner may modify. Its ids have as much free space as trim
// tolerates, which is usually enough for one change.
func (c *chunk) copy(owner *token) *chunk {
	ids := append(make([]kafka.BrokerID, 0, len(c.ids)+len(c.ids)/8), c.ids...)
	return owner.mark(&chunk{slots: slices.Clone(c.slots), ids: ids, dirs: slices.Clip(c.dirs)})
}

// newChunk returns an empty chunk to become number n. It probably gets as full as the one before.
func (t *Topic) newChunk(n int, owner *token) *chunk {
	c := new(chunk)
	if n > 0 && t.chunks[n-1] != nil {
		like := t.chunks[n-1]
		c.slots, c.ids, c.dirs = make([]slot, 0, len(like.slots)), make([]kafka.BrokerID, 0, len(like.ids)), make([]kafka.DirectoryID, 0, len(like.dirs))
	}
	return owner.mark(c)
}

func (t *token) mark(c *chunk) *chunk {
	c.owner, t.chunks = t, append(t.chunks, c)
	return c
}

// compact replaces ids and dirs with arrays that have only what the slots refer to. It does so for
// each one whose capacity is too large.
func (c *chunk) compact(tooLarge func(live, size int) bool) {
	liveIDs, liveDirs := 0, 0
	for i := range c.slots {
		liveIDs, liveDirs = liveIDs+c.slots[i].numIDs(), liveDirs+int(c.slots[i].nDirs)
	}
	if tooLarge(liveIDs, cap(c.ids)) {
		ids := make([]kafka.BrokerID, 0, liveIDs)
		for i := range c.slots {
			s := &c.slots[i]
			s.ids, ids = uint32(len(ids)), append(ids, c.ids[s.ids:][:s.numIDs()]...)
		}
		c.ids = ids
	}
	if tooLarge(liveDirs, cap(c.dirs)) {
		dirs := make([]kafka.DirectoryID, 0, liveDirs)
		for i := range c.slots {
			s := &c.slots[i]
			s.dirs, dirs = uint32(len(dirs)), append(dirs, c.dirs[s.dirs:][:s.nDirs]...)
		}
		c.dirs = dirs
	}
}

// trim releases the space that appending left unused.
func (c *chunk) trim() {
	c.compact(func(live, size int) bool { return size > live+live/8 })
	if cap(c.slots) > len(c.slots)+len(c.slots)/8 {
		c.slots = append(make([]slot, 0, len(c.slots)), c.slots...)
	}
}

// set stores a partition in a topic that owner may modify.
func (t *Topic) set(id int32, p *Partition, owner *token) error {
	if id < 0 || id > maxPartition {
		return fmt.Errorf("partition number %d is out of range", id)
	}
	n := int(id >> chunkBits)
	for n >= len(t.chunks) {
		t.chunks = append(t.chunks, nil)
	}
	c := t.chunks[n]
	switch {
	case c == nil:
		c = t.newChunk(n, owner)
		t.chunks[n] = c
	case c.owner != owner:
		c = c.copy(owner)
		t.chunks[n] = c
	}
	i := int(id & (chunkSize - 1))
	if i >= len(c.slots) || !c.slots[i].exists {
		t.count++
	}
	return c.put(i, p)
}
