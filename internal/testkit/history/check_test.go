package history

import (
	"encoding/json"
	"slices"
	"testing"
)

var (
	in  = Partition{"in", 0}
	out = Partition{"out", 0}
)

// steps assigns consecutive times to the operations, and the result OK to those without a result.
func steps(ops ...Op) []Op {
	var r Recording
	for i, op := range ops {
		op.ID, op.Begin = i, int64(10*i)
		if op.Result == "unknown" {
			op.Result = Unknown
		} else if op.Result == "" {
			op.Result, op.End = OK, int64(10*i+5)
		}
		r.Add(op)
	}
	return r.Ops()
}

func send(client, txn int, p Partition, value, offset int64) Op {
	return Op{Client: client, Txn: txn, Kind: Send, Records: []Record{{p, offset, value, 0}}}
}

func copied(op Op, source int64) Op { op.Records[0].Source = source; return op }

// poll is a poll that returned pairs of a value and an offset.
func poll(client, txn int, p Partition, pairs ...int64) Op {
	op := Op{Client: client, Txn: txn, Kind: Poll}
	for i := 0; i < len(pairs); i += 2 {
		op.Records = append(op.Records, Record{p, pairs[i+1], pairs[i], 0})
	}
	return op
}

func commit(client, txn int) Op { return Op{Client: client, Txn: txn, Kind: Commit} }

func with(op Op, r Result) Op { op.Result = r; return op }

// offsets is a commit, a fetch or an assignment of a single partition for group g.
func offsets(client, txn int, k Kind, offset int64) Op {
	return Op{Client: client, Txn: txn, Kind: k, Group: "g", Records: []Record{{in, offset, 0, 0}}}
}

func assigned(client int, member string, epoch int32) Op {
	op := offsets(client, 0, Assign, -1)
	op.Member, op.Epoch = member, epoch
	return op
}

func TestCheck(t *testing.T) {
	f := func(name string, ops []Op, want ...Name) {
		t.Helper()
		var got []Name
		var all []Anomaly
		for _, a := range Check(ops) {
			got, all = append(got, a.Name), append(all, a)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %q", name, all, want)
		}
	}
	f("nothing happened", nil)
	f("two values at an offset", steps(send(1, 0, in, 10, 0), send(2, 0, in, 11, 0), poll(3, 0, in, 10, 0, 11, 0)), InconsistentOffsets, NonmonotonicPoll, StaleSend)
	f("a foreign value", steps(poll(3, 0, in, 10, 0)), InconsistentOffsets)
	f("a value twice", steps(send(1, 0, in, 10, 0), poll(3, 0, in, 10, 0, 10, 1)), Duplicate)
	f("a value in two partitions", steps(send(1, 0, in, 10, 0), poll(3, 0, in, 10, 0), poll(3, 0, out, 10, 0)), Duplicate)

	f("a record of an aborted transaction", steps(send(1, 1, in, 10, 0), with(commit(1, 1), Failed), poll(3, 0, in, 10, 0)), AbortedRead)
	f("a record of a transaction that never asked to commit", steps(send(1, 1, in, 10, 0), poll(3, 0, in, 10, 0)), AbortedRead)
	f("a record of a send that failed", steps(with(send(1, 0, in, 10, -1), Failed), poll(3, 0, in, 10, 0)), AbortedRead)
	f("aborted and not seen", steps(send(1, 1, in, 10, 0), with(commit(1, 1), Failed), send(1, 2, in, 11, 2), commit(1, 2), poll(3, 0, in, 11, 2)))
	f("read before the commit", steps(send(1, 1, in, 10, 0), poll(3, 0, in, 10, 0), commit(1, 1)), PrecommittedRead)
	f("its own record", steps(send(1, 1, in, 10, 0), poll(1, 1, in, 10, 0), commit(1, 1)), PrecommittedRead)

	f("lost below a later record", steps(send(1, 0, in, 10, 0), send(2, 0, in, 11, 1), poll(3, 0, in, 11, 1)), LostWrite)
	f("lost at the end", steps(send(1, 0, in, 10, 0), send(2, 0, in, 11, 1), poll(3, 0, in, 10, 0)), Unseen)
	f("a transaction of which a part is lost", steps(send(1, 1, in, 10, 0), send(1, 1, out, 11, 0), commit(1, 1), poll(3, 0, in, 10, 0)), TornTransaction)
	f("half of an unknown commit", steps(send(1, 1, in, 10, 0), send(1, 1, out, 11, 0), with(commit(1, 1), "unknown"), poll(3, 0, in, 10, 0)), TornTransaction)
	f("nothing of an unknown commit", steps(send(1, 1, in, 10, 0), send(1, 1, out, 11, 0), with(commit(1, 1), "unknown")))
	f("an unknown send", steps(with(send(1, 0, in, 10, -1), "unknown"), with(send(1, 0, in, 11, -1), "unknown"), poll(3, 0, in, 11, 4)))

	three := []Op{send(1, 0, in, 10, 0), send(1, 0, in, 11, 1), send(1, 0, in, 12, 2), poll(9, 0, in, 10, 0, 11, 1, 12, 2)}
	f("a skip in a poll", steps(append(three, poll(3, 0, in, 10, 0, 12, 2))...), PollSkip)
	f("a skip between polls", steps(append(three, poll(3, 0, in, 10, 0), poll(3, 0, in, 12, 2))...), PollSkip)
	f("a skip in a transaction", steps(append(three, poll(3, 1, in, 10, 0), poll(3, 1, in, 12, 2))...), InternalPollSkip)
	f("a skip after an assignment", steps(append(three, Op{Client: 3, Kind: Assign, Records: []Record{{in, 1, 0, 0}}}, poll(3, 0, in, 12, 2))...), PollSkip)
	f("polls that go back", steps(append(three, poll(3, 0, in, 10, 0, 11, 1), poll(3, 0, in, 11, 1))...), NonmonotonicPoll)
	f("polls that go back in a transaction", steps(append(three, poll(3, 1, in, 10, 0, 11, 1), poll(3, 1, in, 11, 1))...), InternalNonmonotonicPoll)
	f("back after an assignment", steps(append(three, poll(3, 0, in, 10, 0, 11, 1), Op{Client: 3, Kind: Assign}, poll(3, 0, in, 11, 1))...))

	// The first client's sends overlap in time, so only the client's own order is violated.
	f("sends in the wrong order", []Op{
		{Client: 1, ID: 1, Kind: Send, Result: OK, Begin: 1, End: 9, Records: []Record{{in, 1, 10, 0}}},
		{Client: 1, ID: 2, Kind: Send, Result: OK, Begin: 2, End: 8, Records: []Record{{in, 0, 11, 0}}},
		poll(3, 0, in, 11, 0, 10, 1),
	}, NonmonotonicSend)
	f("sends of a transaction in the wrong order", []Op{
		{Client: 1, ID: 1, Txn: 1, Kind: Send, Result: OK, Begin: 1, End: 9, Records: []Record{{in, 1, 10, 0}}},
		{Client: 1, ID: 2, Txn: 1, Kind: Send, Result: OK, Begin: 2, End: 8, Records: []Record{{in, 0, 11, 0}}},
		{Client: 1, ID: 3, Txn: 1, Kind: Commit, Result: OK, Begin: 10, End: 11},
		{Client: 3, Kind: Poll, Result: OK, Begin: 12, End: 13, Records: []Record{{in, 0, 11, 0}, {in, 1, 10, 0}}},
	}, InternalNonmonotonicSend)
	f("below an acknowledged offset", steps(send(1, 0, in, 10, 1), send(2, 0, in, 11, 0), poll(3, 0, in, 11, 0, 10, 1)), StaleSend)

	f("committed offsets that go back", steps(offsets(1, 0, Commit, 7), offsets(2, 0, Commit, 6)), LostOffsets)
	f("a commit that is not returned", steps(offsets(1, 0, Commit, 6), offsets(1, 0, Commit, 7), offsets(2, 0, Fetch, 6)), LostOffsets)
	f("offsets that are gone", steps(offsets(1, 0, Commit, 7), offsets(2, 0, Fetch, -1)), LostOffsets)
	f("no offsets yet", steps(offsets(2, 0, Fetch, -1), offsets(1, 0, Commit, 7), offsets(2, 0, Fetch, 7)))
	f("offsets of an aborted transaction", steps(with(offsets(1, 1, Commit, 7), Failed), offsets(2, 0, Fetch, 7)), DirtyOffsets)
	f("offsets of an unknown commit", steps(with(offsets(1, 1, Commit, 7), "unknown"), offsets(2, 0, Fetch, 7), offsets(2, 0, Commit, 8)))
	f("two owners", steps(assigned(1, "a", 4), assigned(2, "b", 4)), SharedPartition)
	f("one owner after the other", steps(assigned(1, "a", 4), assigned(2, "b", 5), assigned(3, "b", 5)))
}

func TestCopies(t *testing.T) {
	f := func(name string, ops []Op, want ...Name) {
		t.Helper()
		var got []Name
		for _, a := range Check(ops, Copy{"in", "out"}) {
			got = append(got, a.Name)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
	base := []Op{send(1, 0, in, 10, 0), poll(2, 1, in, 10, 0)}
	f("copied once, after an attempt that was aborted", steps(append(base, copied(send(2, 1, out, 20, 0), 10), with(commit(2, 1), Failed),
		copied(send(2, 2, out, 21, 2), 10), commit(2, 2), poll(3, 0, out, 21, 2))...))
	f("copied twice", steps(append(base, copied(send(2, 1, out, 20, 0), 10), commit(2, 1),
		copied(send(2, 2, out, 21, 2), 10), commit(2, 2), poll(3, 0, out, 20, 0, 21, 2))...), CopiedTwice)
	f("not copied", steps(base...), NotCopied)
}

func TestRecording(t *testing.T) {
	var r Recording
	begun := send(1, 2, in, 10, -1)
	ended := with(send(1, 2, in, 10, 5), OK)
	for _, op := range []Op{begun, send(2, 0, in, 11, 0), ended} {
		line, err := json.Marshal(op)
		if err != nil {
			t.Fatal(err)
		}
		if err := r.AddLine(line); err != nil {
			t.Fatal(err)
		}
	}
	if ops := r.Ops(); len(ops) != 2 || ops[0].Result != OK || ops[0].Records[0] != ended.Records[0] || ops[1].Client != 2 {
		t.Errorf("got %+v", r.Ops())
	}
	if err := r.AddLine([]byte(`{"c":1,`)); err == nil {
		t.Error("half of a line was accepted")
	}
}

func BenchmarkCheck(b *testing.B) {
	var ops []Op
	for i := range int64(100_000) {
		ops = append(ops, send(1+int(i%5), 0, in, i+1, i), poll(9, 0, in, i+1, i))
	}
	ops = steps(ops...)
	b.ReportAllocs()
	for b.Loop() {
		if a := Check(ops); len(a) > 0 {
			b.Fatal(a[0])
		}
	}
}
