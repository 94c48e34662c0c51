package history

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// Name identifies a kind of anomaly.
type Name string

const (
	// InconsistentOffsets: two different values were observed at the same offset.
	InconsistentOffsets Name = "inconsistent offsets"
	// Duplicate: a value was observed at two offsets.
	Duplicate Name = "duplicate"
	// AbortedRead: a client polled a record of an aborted transaction. Jepsen calls this G1a.
	AbortedRead Name = "aborted read"
	// PrecommittedRead: a client polled a record before the commit of its transaction started.
	PrecommittedRead Name = "precommitted read"
	// LostWrite: no client polled a committed record, although some client polled a later one.
	LostWrite Name = "lost write"
	// Unseen: no client polled a committed record, nor any later one.
	Unseen Name = "unseen"
	// TornTransaction: only some of a transaction's records were ever polled.
	TornTransaction Name = "torn transaction"
	// PollSkip: a client's polls skipped a record.
	PollSkip Name = "poll skip"
	// NonmonotonicPoll: a client's polls went backwards.
	NonmonotonicPoll Name = "nonmonotonic poll"
	// NonmonotonicSend: a client's second record has a lower offset than its first.
	NonmonotonicSend Name = "nonmonotonic send"
	// StaleSend: a record has a lower offset than one acknowledged before it was sent.
	StaleSend Name = "stale send"
	// CopiedTwice: two committed records are copies of the same record.
	CopiedTwice Name = "copied twice"
	// NotCopied: a committed record has no committed copy.
	NotCopied Name = "not copied"
	// LostOffsets: a committed offset was replaced by a lower one, or not returned afterwards.
	LostOffsets Name = "lost offsets"
	// DirtyOffsets: the group returned an offset that wasn't part of any successful commit.
	DirtyOffsets Name = "dirty offsets"
	// SharedPartition: two members of a group were assigned the same partition in the same epoch.
	SharedPartition Name = "shared partition"

	// Internal anomalies are those within a single transaction.
	InternalPollSkip         Name = "internal poll skip"
	InternalNonmonotonicPoll Name = "internal nonmonotonic poll"
	InternalNonmonotonicSend Name = "internal nonmonotonic send"
)

// Anomaly is a violation of the guarantees.
type Anomaly struct {
	Name Name
	Text string
}

func (a Anomaly) String() string { return string(a.Name) + ": " + a.Text }

// Copy states that a group copies every record of a topic exactly once.
type Copy struct{ From, To string }

// seen is a value observed at an offset.
type seen struct {
	offset, value int64
	polled        bool
}

// txn is a transaction of a client.
type txn struct{ client, number int }

type checker struct {
	ops     []Op
	commits map[txn]*Op
	sends   map[int64]*Op // by value
	// logs contains the observed values of each partition, sorted by offset. Values are unique.
	logs      map[Partition][]seen
	names     []Partition    // the keys of logs, sorted
	visible   map[int64]bool // the values that were polled
	happened  map[txn]bool   // transactions with visible records
	anomalies []Anomaly
}

// Check returns the anomalies in a history. The clients must have polled every partition to its end
// after all transactions had ended, and the copies must be complete.
func Check(ops []Op, copies ...Copy) []Anomaly {
	c := &checker{ops: ops, commits: map[txn]*Op{}, sends: map[int64]*Op{}, logs: map[Partition][]seen{}, visible: map[int64]bool{}, happened: map[txn]bool{}}
	c.index()
	c.readLogs()
	c.writes()
	c.polls()
	c.order()
	c.groups()
	for _, x := range copies {
		c.copied(x)
	}
	return c.anomalies
}

func (c *checker) report(n Name, format string, args ...any) {
	c.anomalies = append(c.anomalies, Anomaly{n, fmt.Sprintf(format, args...)})
}

// index indexes the operations by value and by transaction, and collects the values of each log.
func (c *checker) index() {
	for i := range c.ops {
		op := &c.ops[i]
		switch op.Kind {
		case Commit:
			if op.Txn > 0 {
				c.commits[txn{op.Client, op.Txn}] = op
			}
		case Send:
			r := op.Records[0]
			c.sends[r.Value] = op
			if op.Result == OK && r.Offset >= 0 {
				c.logs[r.Partition] = append(c.logs[r.Partition], seen{r.Offset, r.Value, false})
			}
		case Poll:
			for _, r := range op.Records {
				c.logs[r.Partition] = append(c.logs[r.Partition], seen{r.Offset, r.Value, true})
				c.visible[r.Value] = true
			}
		}
	}
	for v := range c.visible { // in any order because the result is a set
		if op := c.sends[v]; op != nil && op.Txn > 0 {
			c.happened[txn{op.Client, op.Txn}] = true
		}
	}
}

// result returns the final outcome of an operation that itself succeeded. Operations in a
// transaction share the outcome of its commit. If the outcome of a commit is unknown but its
// records are visible, it succeeded.
func (c *checker) result(op *Op) Result {
	if op.Txn == 0 {
		return op.Result
	}
	key := txn{op.Client, op.Txn}
	end := c.commits[key]
	switch {
	case end == nil:
		return Failed
	case end.Result == Unknown && c.happened[key]:
		return OK
	}
	return end.Result
}

// readLogs sorts the log of each partition and compares all observations of it.
func (c *checker) readLogs() {
	c.names = slices.SortedFunc(maps.Keys(c.logs), func(a, b Partition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	at := map[int64]Record{}
	for _, p := range c.names {
		log := c.logs[p]
		slices.SortFunc(log, func(a, b seen) int { return cmp.Or(cmp.Compare(a.offset, b.offset), cmp.Compare(a.value, b.value)) })
		merged := log[:0]
		for _, s := range log {
			if n := len(merged); n > 0 && merged[n-1].offset == s.offset {
				if merged[n-1].value == s.value {
					merged[n-1].polled = merged[n-1].polled || s.polled
					continue
				}
				c.report(InconsistentOffsets, "%v has the values %d and %d at offset %d", p, merged[n-1].value, s.value, s.offset)
			}
			if first, ok := at[s.value]; ok {
				c.report(Duplicate, "value %d is at %v offset %d and at %v offset %d", s.value, first.Partition, first.Offset, p, s.offset)
			}
			at[s.value] = Record{Partition: p, Offset: s.offset}
			merged = append(merged, s)
		}
		c.logs[p] = merged
	}
}

// writes finds records that were lost, and aborted ones that are visible.
func (c *checker) writes() {
	torn := map[txn]bool{}
	for _, p := range c.names {
		log, highest := c.logs[p], int64(-1)
		for _, s := range log {
			if s.polled {
				highest = s.offset
			}
		}
		for _, s := range log {
			op := c.sends[s.value]
			if op == nil {
				c.report(InconsistentOffsets, "%v offset %d has the value %d, which nobody sent", p, s.offset, s.value)
				continue
			}
			result, key := c.result(op), txn{op.Client, op.Txn}
			switch {
			case s.polled && (result == Failed || op.Result == Failed):
				c.report(AbortedRead, "%v offset %d: value %d of client %d, transaction %d", p, s.offset, s.value, op.Client, op.Txn)
			case !s.polled && result == OK && c.happened[key]:
				if !torn[key] {
					c.report(TornTransaction, "client %d, transaction %d: others of its records were polled, but not value %d at %v offset %d; commit acknowledged: %v",
						op.Client, op.Txn, s.value, p, s.offset, c.commits[key].Result == OK)
				}
				torn[key] = true
			case !s.polled && result == OK && s.offset < highest:
				c.report(LostWrite, "%v offset %d: value %d of client %d, transaction %d; offset %d was polled", p, s.offset, s.value, op.Client, op.Txn, highest)
			case !s.polled && result == OK:
				c.report(Unseen, "%v offset %d: value %d of client %d, transaction %d; the last polled offset is %d", p, s.offset, s.value, op.Client, op.Txn, highest)
			}
		}
	}
	for i := range c.ops {
		if op := &c.ops[i]; op.Kind == Poll {
			for _, r := range op.Records {
				if sent := c.sends[r.Value]; sent != nil {
					if end := c.commits[txn{sent.Client, sent.Txn}]; end != nil && op.End < end.Begin {
						c.report(PrecommittedRead, "%v offset %d: client %d polled value %d %d ns before client %d asked to commit", r.Partition, r.Offset, op.Client, r.Value, end.Begin-op.End, sent.Client)
					}
				}
			}
		}
	}
}

// position is a client's position in a partition.
type position struct {
	next int // the index in the log of the next record that the client must poll
	txn  int // the transaction of the last poll
}

// polls checks each client's polls against the logs.
func (c *checker) polls() {
	// expected only contains the records that a client must not skip.
	expected := map[Partition][]int64{}
	for _, p := range c.names {
		for _, s := range c.logs[p] {
			if op := c.sends[s.value]; s.polled || (op != nil && c.result(op) == OK) {
				expected[p] = append(expected[p], s.offset)
			}
		}
	}
	find := func(p Partition, offset int64) int { i, _ := slices.BinarySearch(expected[p], offset); return i }
	positions := map[int]map[Partition]position{}
	for i := range c.ops {
		op := &c.ops[i]
		at := positions[op.Client]
		if at == nil {
			at = map[Partition]position{}
			positions[op.Client] = at
		}
		switch op.Kind {
		case Assign:
			if len(op.Records) == 0 {
				clear(at)
			}
			for _, r := range op.Records {
				delete(at, r.Partition)
				if r.Offset >= 0 {
					at[r.Partition] = position{next: find(r.Partition, r.Offset)}
				}
			}
		case Poll:
			for _, r := range op.Records {
				offsets := expected[r.Partition]
				here := find(r.Partition, r.Offset)
				before, known := at[r.Partition]
				internal := op.Txn > 0 && before.txn == op.Txn
				switch {
				case known && here > before.next:
					c.report(pick(internal, InternalPollSkip, PollSkip), "%v: client %d polled offset %d, and before that not offset %d", r.Partition, op.Client, r.Offset, offsets[before.next])
				case known && here < before.next:
					c.report(pick(internal, InternalNonmonotonicPoll, NonmonotonicPoll), "%v: client %d polled offset %d after offset %d", r.Partition, op.Client, r.Offset, offsets[before.next-1])
				}
				at[r.Partition] = position{here + 1, op.Txn}
			}
		}
	}
}

func pick(internal bool, a, b Name) Name {
	if internal {
		return a
	}
	return b
}

// copied checks that each record of a topic has exactly one copy.
func (c *checker) copied(x Copy) {
	copies := map[int64]int64{}
	for _, p := range c.names {
		for _, s := range c.logs[p] {
			if op := c.sends[s.value]; p.Topic == x.To && s.polled && op != nil {
				source := op.Records[0].Source
				if first, ok := copies[source]; ok {
					c.report(CopiedTwice, "%s has the copies %d and %d of the value %d", x.To, first, s.value, source)
				}
				copies[source] = s.value
			}
		}
	}
	for _, p := range c.names {
		for _, s := range c.logs[p] {
			if _, ok := copies[s.value]; p.Topic == x.From && s.polled && !ok {
				c.report(NotCopied, "%s has no copy of the value %d at %v offset %d", x.To, s.value, p, s.offset)
			}
		}
	}
}
