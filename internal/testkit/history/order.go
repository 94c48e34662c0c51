package history

import (
	"cmp"
	"slices"
)

// moment is the start or the end of an operation.
type moment struct {
	time int64
	end  bool
	op   *Op
}

// moments returns the starts and ends of operations in chronological order.
func (c *checker) moments() []moment {
	var out []moment
	for i := range c.ops {
		op := &c.ops[i]
		out = append(out, moment{op.Begin, false, op})
		if op.Result == OK {
			out = append(out, moment{op.End, true, op})
		}
	}
	// If an operation starts at the same time as another one ends, put the start first to treat
	// them as concurrent.
	slices.SortStableFunc(out, func(a, b moment) int {
		return cmp.Or(cmp.Compare(a.time, b.time), cmp.Compare(rank(a.end), rank(b.end)))
	})
	return out
}

func rank(end bool) int {
	if end {
		return 1
	}
	return 0
}

// order checks the offsets of sends against the order of each client's operations, and against the
// order of time.
func (c *checker) order() {
	type writer struct {
		client int
		Partition
	}
	last := map[writer]*Op{}
	for i := range c.ops {
		op := &c.ops[i]
		if op.Kind != Send || op.Result != OK || op.Records[0].Offset < 0 {
			continue
		}
		r := op.Records[0]
		key := writer{op.Client, r.Partition}
		if before := last[key]; before != nil && before.Records[0].Offset > r.Offset {
			c.report(pick(op.Txn > 0 && before.Txn == op.Txn, InternalNonmonotonicSend, NonmonotonicSend),
				"%v: client %d sent value %d to offset %d, and then value %d to offset %d", r.Partition, op.Client, before.Records[0].Value, before.Records[0].Offset, r.Value, r.Offset)
		}
		last[key] = op
	}

	acked := map[Partition]int64{}
	floors := map[*Op]int64{}
	for _, m := range c.moments() {
		if m.op.Kind != Send || m.op.Result != OK || m.op.Records[0].Offset < 0 {
			continue
		}
		r := m.op.Records[0]
		highest, ok := acked[r.Partition]
		switch {
		case !m.end && ok:
			floors[m.op] = highest
		case m.end:
			if floor, ok := floors[m.op]; ok && r.Offset <= floor {
				c.report(StaleSend, "%v: value %d of client %d got offset %d, after offset %d was acknowledged", r.Partition, r.Value, m.op.Client, r.Offset, floor)
			}
			acked[r.Partition] = max(highest, r.Offset)
		}
	}
}

// groups checks the committed offsets and the assignments of groups.
func (c *checker) groups() {
	type place struct {
		group string
		Partition
	}
	type owned struct {
		place
		epoch int32
	}
	attempted := map[place]map[int64]bool{} // the offsets of commits that may have succeeded
	owners := map[owned]string{}
	for i := range c.ops {
		op := &c.ops[i]
		for _, r := range op.Records {
			key := place{op.Group, r.Partition}
			switch {
			case op.Group == "":
			case op.Kind == Commit && c.result(op) != Failed:
				if attempted[key] == nil {
					attempted[key] = map[int64]bool{}
				}
				attempted[key][r.Offset] = true
			case op.Kind == Assign:
				member, had := owners[owned{key, op.Epoch}]
				if had && member != op.Member {
					c.report(SharedPartition, "group %s, epoch %d: %v belongs to the members %s and %s", op.Group, op.Epoch, r.Partition, member, op.Member)
				}
				owners[owned{key, op.Epoch}] = op.Member
			}
		}
	}

	committed := map[place]int64{}
	floors := map[*Op]map[Partition]int64{} // the highest committed offsets at the start of an operation
	for _, m := range c.moments() {
		if m.op.Group == "" || (m.op.Kind != Commit && m.op.Kind != Fetch) || m.op.Result != OK {
			continue
		}
		if !m.end {
			floors[m.op] = map[Partition]int64{}
		}
		for _, r := range m.op.Records {
			key := place{m.op.Group, r.Partition}
			if !m.end {
				if offset, ok := committed[key]; ok {
					floors[m.op][r.Partition] = offset
				}
				continue
			}
			if floor, ok := floors[m.op][r.Partition]; ok && r.Offset < floor {
				c.report(LostOffsets, "group %s, %v: client %d had a %s of offset %d, after offset %d was committed", m.op.Group, r.Partition, m.op.Client, m.op.Kind, r.Offset, floor)
			}
			if m.op.Kind == Commit {
				committed[key] = max(committed[key], r.Offset)
			} else if r.Offset >= 0 && !attempted[key][r.Offset] {
				c.report(DirtyOffsets, "group %s, %v: client %d fetched offset %d, which was never committed", m.op.Group, r.Partition, m.op.Client, r.Offset)
			}
		}
	}
}
