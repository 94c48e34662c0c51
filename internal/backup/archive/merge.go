package archive

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"reflect"
	"slices"

	"github.com/highwater/highwater/internal/backup"
)

// A merge only adds objects, and reads each back before a state names it. They count like a run's
// other new objects in the rules of expire.go. Earlier points keep the old layers, so a merge can't
// disturb a restore, another run or an expiry. One that is interrupted leaves unused objects.

// Merge makes one merge, if the next state would have enough layers for it. s is the state that the
// run has just stored or resumed. An error changes nothing. k hears of the bad objects.
func (w *Writer) Merge(s *State, k *Checker) (merged bool, _ error) {
	first := findGroup(w.layers, w.IndexSlices)
	if first < 0 {
		return false, nil
	}
	m := &merger{Writer: w, checker: k, needs: claimsOf(s.logs()), level: w.layers[first].Level}
	result, err := m.merge(w.layers[first:first+fanOut], s.stoppedCopies())
	if IsLoss(err) {
		k.suspect()
	}
	if err != nil {
		return false, err
	}
	return true, w.replaceLayers(first, fanOut, result, m.level+1)
}

// stoppedCopies returns the copies that will soon be replaced, and may be damaged.
func (s *State) stoppedCopies() map[int64]bool {
	logs := slices.Clone(s.Dropped)
	for i, at := range s.Cursors {
		if at.Stopped != "" {
			logs = append(logs, s.Logs[i])
		}
	}
	stopped := map[int64]bool{}
	for number := range claimsOf(logs) { // in any order
		stopped[number] = true
	}
	return stopped
}

// replaceLayers stores a layer, reads it back, and puts it in the place of some others.
func (w *Writer) replaceLayers(first, count int, with layer, level int) error {
	if len(with.Packs) == 0 {
		w.layers = slices.Delete(w.layers, first, first+count)
		return nil
	}
	name := w.nextName()
	if err := w.s.putLayer(w.ctx, name, with); err != nil {
		return err
	}
	stored, err := w.s.readLayer(w.ctx, indexes, name)
	if err == nil && !reflect.DeepEqual(stored, with) {
		err = w.s.about(indexes, name, errChanged)
	}
	if err == nil {
		w.layers = slices.Replace(w.layers, first, first+count, backup.Layer{Name: name, Level: level, Extents: with.extents()})
	}
	return err
}

var errChanged = fmt.Errorf("%w: it differs from what was just written", ErrDamaged)

// merger is one merge.
type merger struct {
	*Writer
	checker *Checker
	needs   claims
	level   int
}

func (m *merger) merge(group []backup.Layer, frozen map[int64]bool) (layer, error) {
	var old []layerPack
	err := m.s.eachLayer(m.ctx, group, func(_ string, l *loaded) error {
		if l.flaw != nil { // the check reports and repairs it first
			return l.flaw
		}
		for _, p := range l.Packs {
			p.Extents = slices.DeleteFunc(p.Extents, func(e extent) bool { return !m.needs.need(e) })
			old = append(old, p)
		}
		return nil
	})
	if err != nil {
		return layer{}, err
	}
	plan := planMerge(old, m.needs, frozen, m.level, int64(m.PackBytes))
	added, err := m.writePacks(slices.Concat(plan.first, plan.last))
	if err != nil {
		return layer{}, err
	}
	for _, moves := range slices.Concat(plan.first, plan.last) {
		for _, moved := range moves {
			moved.at.Size = 0
		}
	}
	for i := range old {
		old[i].Extents = slices.DeleteFunc(old[i].Extents, func(e extent) bool { return e.Size == 0 })
	}
	old = slices.DeleteFunc(old, func(p layerPack) bool { return len(p.Extents) == 0 })
	return layer{slices.Concat(added[:len(plan.first)], old, added[len(plan.first):])}, nil
}

func (m *merger) writePacks(all [][]move) ([]layerPack, error) {
	const atOnce = 2 // each takes the memory of about four packs
	added, q := make([]layerPack, len(all)), backup.NewQueue(m.s.o.Runtime, atOnce)
	for i, moves := range all {
		name := m.nextName()
		var err error
		q.Add(func() { added[i], err = m.writePack(name, moves) }, func() error { return err })
	}
	return added, q.Wait()
}

func (m *merger) writePack(name string, moves []move) (layerPack, error) {
	rows, positions := rowsOf(moves)
	p, table := describePack(name, moves[0].lane, rows)
	content := make([]byte, p.Size)
	copy(content[p.Size-p.Table:], table)
	q := backup.NewQueue(m.s.o.Runtime, inFlight)
	for _, some := range rangesOf(moves, positions, int64(m.PackBytes)) {
		var err error
		q.Add(func() { err = m.copyRange(some, content) }, func() error { return err })
	}
	if err := q.Wait(); err != nil {
		return p, err
	}
	if err := m.s.put(m.ctx, packs, name, m.s.envelope(packs, name).seal(nil, content)); err != nil {
		return p, err
	}
	stored, err := m.s.readRange(m.ctx, p.pack, 0, p.Size, new([]byte))
	if err == nil && !bytes.Equal(stored, content) {
		err = m.s.about(packs, name, errChanged)
	}
	return p, err
}

// placedMove is a move with its position in the new pack.
type placedMove struct {
	move
	to int64
}

// rangesOf groups the moves that one request reads. It doesn't read across much that stays.
func rangesOf(moves []move, positions []int64, packBytes int64) (ranges [][]placedMove) {
	all := make([]placedMove, len(moves))
	for i, m := range moves {
		all[i] = placedMove{m, positions[i]}
	}
	slices.SortFunc(all, func(a, b placedMove) int {
		return cmp.Or(cmp.Compare(a.from.Name, b.from.Name), cmp.Compare(a.at.Position, b.at.Position))
	})
	begin := 0
	for i, m := range all {
		isLast := i+1 == len(all) || all[i+1].from != m.from || all[i+1].at.Position-m.at.Position-m.at.Size > packBytes/smallFraction
		if isLast {
			ranges, begin = append(ranges, all[begin:i+1]), i+1
		}
	}
	return ranges
}

// copyRange also checks each batch.
func (m *merger) copyRange(moves []placedMove, into []byte) error {
	from, begin, last := moves[0].from, moves[0].at.Position, moves[len(moves)-1].at
	content, err := m.s.readRange(m.ctx, from.pack, begin, last.Position+last.Size, new([]byte))
	unedited := new(backup.Log)
	unedited.End = math.MaxInt64
	for i := 0; i < len(moves) && err == nil; i++ {
		e := moves[i].at
		batches := content[e.Position-begin:][:e.Size]
		copy(into[moves[i].to:], batches)
		if _, invalid := restored(portion{*e, unedited, e.End}, batches, 0); invalid != nil {
			err = m.s.about(packs, from.Name, fmt.Errorf("%w: %w", ErrDamaged, invalid))
		}
	}
	if IsLoss(err) {
		m.checker.noteBad(from.Name, err)
	}
	return err
}
