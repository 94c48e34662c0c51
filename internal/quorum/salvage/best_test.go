package salvage

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/schema"
)

// history is a log with changes of the voters, and the part of it that each controller has.
type history struct {
	voters [][]kafka.BrokerID // voters in force at each offset, including the record at this offset
	has    map[kafka.BrokerID]int
}

// committed returns the end of the committed part. A record is committed when a majority of the
// voters in force has it.
func (h *history) committed() int {
	for end := len(h.voters); end > 0; end-- {
		n := 0
		for _, id := range h.voters[end-1] {
			if h.has[id] >= end {
				n++
			}
		}
		if n >= majority(len(h.voters[end-1])) {
			return end
		}
	}
	return 0
}

// randomHistory appends records and changes of the voters. As in KRaft, a change starts only after
// the previous one is committed.
func randomHistory(r *rand.Rand, dynamic bool) *history {
	h := &history{has: map[kafka.BrokerID]int{}}
	var now []kafka.BrokerID
	for id := range 1 + r.IntN(5) {
		now = append(now, kafka.BrokerID(id))
	}
	next, change := kafka.BrokerID(len(now)), 0
	for range 1 + r.IntN(12) {
		if dynamic && r.IntN(2) == 0 && h.committed() >= change {
			now = slices.Clone(now)
			if r.IntN(2) == 0 || len(now) == 1 {
				now = append(now, next)
				next++
			} else {
				i := r.IntN(len(now))
				now = slices.Delete(now, i, i+1)
			}
			change = len(h.voters) + 1
		}
		h.voters = append(h.voters, now)
		// Some of the voters fetch. Removed ones no longer do.
		for _, id := range now {
			if r.IntN(3) > 0 {
				h.has[id] = max(h.has[id], r.IntN(len(h.voters)+1))
			}
			if r.IntN(2) == 0 {
				h.has[id] = len(h.voters)
			}
		}
	}
	return h
}

// TestCompleteIsNeverWrong removes some controllers of random quorums. If the rest is reported as
// complete, it should contain every committed record.
func TestCompleteIsNeverWrong(t *testing.T) {
	r := rand.New(rand.NewPCG(7, 7))
	complete, lacking := 0, 0
	for i := range 300_000 {
		dynamic := i%2 == 0
		h := randomHistory(r, dynamic)
		var copies []*Copy
		for id := kafka.BrokerID(0); id < 20; id++ {
			end := h.has[id]
			if end == 0 || r.IntN(2) == 0 {
				continue
			}
			c := &Copy{Meta: logfile.Meta{NodeID: id, DirectoryID: kafka.UUID{1, byte(id)}}, End: kafka.Offset(end), Epoch: 1}
			var set raft.VoterSet
			for _, v := range h.voters[end-1] {
				set = set.With(raft.Voter{Key: raft.ReplicaKey{ID: v, Directory: kafka.UUID{1, byte(v)}}})
			}
			c.Election.Voters = h.voters[end-1]
			if dynamic {
				c.KRaft, c.Voters, c.Election.Voters = 1, set, nil
			}
			copies = append(copies, c)
		}
		if len(copies) == 0 {
			continue
		}
		s, end := Compare(copies), h.committed()
		switch missing := int(Best(copies).End) < end; {
		case s.Complete && missing:
			t.Fatalf("round %d: said to be complete, but %d of %d records are there; voters %v, copies %v", i, Best(copies).End, end, h.voters, h.has)
		case s.Complete:
			complete++
		case missing:
			lacking++
		}
	}
	if complete < 10_000 || lacking < 10_000 {
		t.Errorf("complete in %d cases, something missing in %d", complete, lacking)
	}
}

// TestForgetfulCopies compares copies of two of three static controllers. One of them may lack
// records that its node had acknowledged, so the other one doesn't prove that nothing is missing.
func TestForgetfulCopies(t *testing.T) {
	voters := []kafka.BrokerID{1, 2, 3}
	old, fresh := kafka.UUID{1, 1}, kafka.UUID{1, 2}
	registered := func(dir kafka.UUID) *metadata.Image {
		d := metadatatest.NewDelta(t)
		r := schema.NewRegisterBrokerRecord()
		r.BrokerID, r.LogDirs = 1, []kafka.UUID{dir}
		metadatatest.Replay(t, d, r)
		image, _ := d.Apply()
		return image
	}
	f := func(name string, election raft.Election, image *metadata.Image, complete, majority bool) {
		t.Helper()
		election.Voters = voters
		s := Compare([]*Copy{
			{Meta: logfile.Meta{NodeID: 1, DirectoryID: fresh}, Election: election, Image: image, End: 5},
			{Meta: logfile.Meta{NodeID: 2}, Election: raft.Election{Voters: voters}, End: 4},
		})
		if s.Complete != complete || s.Majority != majority || len(s.MayLackRecords) > 0 == complete {
			t.Errorf("%s: %+v", name, s)
		}
	}
	f("the usual case", raft.Election{}, registered(fresh), true, true)
	f("a controller that is no broker", raft.Election{}, nil, true, true)
	f("a backup without quorum-state", raft.NoElection, registered(fresh), false, true)
	f("it was catching up", raft.Election{CatchingUp: true}, registered(fresh), false, false)
	f("it was formatted again", raft.Election{}, registered(old), false, true)
}
