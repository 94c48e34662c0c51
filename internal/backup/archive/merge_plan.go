package archive

import (
	"cmp"
	"maps"
	"slices"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/kafka"
)

// A merge replaces some neighbouring layers by one. These rules decide it, without I/O:
//
//  1. It takes fanOut layers of one level, so a point has only a few of each level, at any age.
//  2. It leaves out the extents that no log needs, and the packs that have only those.
//  3. It copies thin extents, and those of small packs, to new packs that are sorted by partition.
//  4. A partition's extents stay in their order. So only those before its first thick extent move,
//     to packs at the beginning, and those after its last, to packs at the end.
//  5. It copies a bounded amount, and prefers the thinnest extents.

// The values are guesses. The sizes are fractions and multiples of a full pack.
const (
	fanOut        = 8
	thinFraction  = 64
	smallFraction = 8
	firstBudget   = 16 // it doubles with each level
	lastBudget    = 64
	// A layer with so many full indexes is not merged again, which bounds the memory.
	fullLayer = 4
)

// findGroup returns where the oldest layers that can be merged begin, or -1.
func findGroup(layers []backup.Layer, indexSlices int) int {
	run := 0
	for i, l := range layers {
		if run > 0 && l.Level != layers[i-1].Level {
			run = 0
		}
		run++
		if l.Extents > fullLayer*indexSlices {
			run = 0
		}
		if run == fanOut {
			return i + 1 - fanOut
		}
	}
	return -1
}

// move is an extent that a merge copies.
type move struct {
	id   kafka.TopicIDPartition
	from *layerPack
	at   *extent // among that pack's
	lane Lane    // of the new pack
}

// mergePlan has the new packs, as the moves that fill each.
type mergePlan struct{ first, last [][]move }

// planMerge takes packs that have only needed extents. The copies in frozen stay where they are.
func planMerge(all []layerPack, needs claims, frozen map[int64]bool, level int, packBytes int64) mergePlan {
	byID := map[kafka.TopicIDPartition][]move{}
	for i := range all {
		p := &all[i]
		for j, e := range p.Extents {
			log := needs[e.Copy][0].log
			id := kafka.TopicIDPartition{TopicID: log.TopicID, Partition: log.Partition}
			byID[id] = append(byID[id], move{id: id, from: p, at: &p.Extents[j]})
		}
	}
	ids := slices.SortedFunc(maps.Keys(byID), byPartition)
	budget := min(int64(firstBudget)<<min(uint(level), fanOut), lastBudget) * packBytes
	for scale := packBytes; ; scale /= 2 {
		isSmall := func(p *layerPack) bool { return p.Size-p.Table < scale/smallFraction }
		stays := func(m move) bool { return frozen[m.at.Copy] || (m.at.Size >= scale/thinFraction && !isSmall(m.from)) }
		var first, last []move
		for _, id := range ids {
			head, tail := ends(byID[id], stays)
			first, last = appendUseful(first, head, isSmall), appendUseful(last, tail, isSmall)
		}
		if sizeOf(first)+sizeOf(last) <= budget {
			return mergePlan{intoPacks(first, packBytes), intoPacks(last, packBytes)}
		}
	}
}

// ends returns the moves before the first that stays, and those after the last.
func ends(all []move, stays func(move) bool) (head, tail []move) {
	first := slices.IndexFunc(all, stays)
	if first < 0 {
		return all, nil
	}
	last := len(all) - 1
	for !stays(all[last]) {
		last--
	}
	return all[:first], all[last+1:]
}

// appendUseful adds the moves of a partition, unless they would save no request.
func appendUseful(to, moves []move, isSmall func(*layerPack) bool) []move {
	if len(moves) == 0 || (len(moves) == 1 && !isSmall(moves[0].from)) {
		return to
	}
	to = append(to, moves...)
	added := to[len(to)-len(moves):]
	for i := range added {
		added[i].lane = moves[len(moves)-1].from.Lane // one lane keeps their order
	}
	// A copy that goes on from another has the higher number.
	slices.SortStableFunc(added, func(a, b move) int { return cmp.Compare(a.at.Copy, b.at.Copy) })
	return to
}

func sizeOf(moves []move) (n int64) {
	for _, m := range moves {
		n += m.at.Size
	}
	return n
}

func intoPacks(moves []move, packBytes int64) (all [][]move) {
	slices.SortStableFunc(moves, func(a, b move) int { return cmp.Compare(a.lane, b.lane) })
	for len(moves) > 0 {
		n, size := 1, moves[0].at.Size
		for n < len(moves) && moves[n].lane == moves[0].lane && size+moves[n].at.Size <= packBytes {
			n, size = n+1, size+moves[n].at.Size
		}
		all, moves = append(all, moves[:n]), moves[n:]
	}
	return all
}

// rowsOf returns the table of a new pack, and where each move goes in it.
func rowsOf(moves []move) (rows []row, positions []int64) {
	var size int64
	for _, m := range moves {
		e := *m.at
		e.Position, positions, size = size, append(positions, size), size+e.Size
		if n := len(rows) - 1; n >= 0 && rows[n].Copy == e.Copy && rows[n].End == e.From {
			rows[n].End, rows[n].Size = e.End, rows[n].Size+e.Size
		} else {
			rows = append(rows, row{m.id.TopicID, m.id.Partition, e})
		}
	}
	return rows, positions
}
