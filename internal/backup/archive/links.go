package archive

import (
	"cmp"
	"context"
	"maps"
	"math/big"
	"slices"

	"github.com/highwater/highwater/internal/backup"
)

// links has the entries that some logs need in format 1.
type links struct {
	s *Store
	// firsts has each log's first entry that can be reached. The links identify the later ones.
	firsts map[*backup.Log]backup.Link
	// needed says which entries of each index belong to the logs, with one bit for each.
	needed map[string]*big.Int
}

// followLinks loses all of a log before a bad index, because nothing else leads there.
func (v *survey) followLinks(ctx context.Context) error {
	k := &links{v.s, map[*backup.Log]backup.Link{}, map[string]*big.Int{}}
	faults := map[pack]error{} // of the packs of the present index
	w := &walk{s: v.s, ctx: ctx, lost: func(h Hole) { v.holes = append(v.holes, h) }}
	w.found = func(link backup.Link, x *index, e entry, log *backup.Log) {
		if k.needed[link.Index] == nil {
			k.needed[link.Index] = new(big.Int)
			v.Objects++
			clear(faults)
		}
		k.needed[link.Index].SetBit(k.needed[link.Index], link.Entry, 1)
		k.firsts[log] = link
		e.eachPortion(log, func(number int, part portion) {
			p := x.Packs[number]
			if _, seen := faults[p]; !seen {
				faults[p] = v.notePack(p)
			}
			v.Bytes += part.Size
			if faults[p] != nil {
				w.lost(Hole{log, max(part.From, log.Start), part.End, faults[p]})
			}
		})
	}
	if err := w.begin(); err != nil {
		return err
	}
	for _, log := range v.logs {
		w.add(log)
	}
	v.steps = k.steps
	return w.finish()
}

// eachPortion calls f with the slices from the log's start on, and with the numbers of their packs.
func (e *entry) eachPortion(log *backup.Log, f func(pack int, p portion)) {
	from := e.From
	for _, s := range e.Slices {
		if s.End > log.Start {
			f(s.Pack, portion{extent{From: from, End: s.End, Position: s.Position, Size: s.Size}, log, log.End})
		}
		from = s.End
	}
}

func (k *links) steps(ctx context.Context, f func(step) error) error {
	firsts, tails := map[backup.Link]*backup.Log{}, map[backup.Link]*backup.Log{}
	for log, link := range k.firsts { // in any order
		firsts[link] = log
	}
	q := backup.NewQueue(k.s.o.Runtime, smallInFlight)
	for _, name := range slices.Sorted(maps.Keys(k.needed)) {
		var x *index
		var err error
		q.Add(func() { x, err = k.s.index(ctx, name) }, func() error {
			if err != nil {
				return err
			}
			steps := make([]step, len(x.Packs))
			for i, e := range x.Entries {
				if k.needed[name].Bit(i) == 0 {
					continue
				}
				link := backup.Link{Index: name, Entry: i}
				log := cmp.Or(firsts[link], tails[e.Previous])
				delete(tails, e.Previous)
				tails[link] = log
				e.eachPortion(log, func(n int, p portion) { steps[n] = step{x.Packs[n], append(steps[n].portions, p)} })
			}
			return eachOf(steps, f)
		})
	}
	return q.Wait()
}
