package archive

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/kafka"
)

// loaded is a layer that has been read.
type loaded struct {
	layer
	flaw error // why its index had to be rebuilt
	gone error // why that was not possible either; it has no packs then
}

// layersAtOnce is low, because an index may take tens of megabytes.
const layersAtOnce = 4

// eachLayer reads layers ahead, and calls f in their order.
func (s *Store) eachLayer(ctx context.Context, all []backup.Layer, f func(name string, l *loaded) error) error {
	q := backup.NewQueue(s.o.Runtime, layersAtOnce)
	for _, of := range all {
		var l *loaded
		var err error
		q.Add(func() { l, err = s.loadLayer(ctx, of.Name) }, func() error {
			if err != nil {
				return err
			}
			return f(of.Name, l)
		})
	}
	return q.Wait()
}

// loadLayer rebuilds a lost index in memory, from the tables of the packs in its list.
func (s *Store) loadLayer(ctx context.Context, name string) (*loaded, error) {
	l, flaw := s.readLayer(ctx, indexes, name)
	if !IsLoss(flaw) {
		return &loaded{layer: l}, flaw
	}
	l, err := s.readLayer(ctx, lists, name)
	if IsLoss(err) {
		return &loaded{flaw: flaw, gone: flaw}, nil
	}
	if err != nil {
		return nil, err
	}
	q := backup.NewQueue(s.o.Runtime, smallInFlight)
	for i := range l.Packs {
		p := &l.Packs[i]
		q.Add(func() { p.fault = s.readTable(ctx, p) }, func() error { return unlessLoss(p.fault) })
	}
	if err := q.Wait(); err != nil {
		return nil, err
	}
	l.dropReplaced()
	return &loaded{layer: l, flaw: flaw}, nil
}

func (s *Store) readLayer(ctx context.Context, k kind, name string) (layer, error) {
	l, err := getJSON[layer](ctx, s, k, name)
	if err != nil {
		return layer{}, err
	}
	return *l, s.about(k, name, l.check())
}

// readTable sets the extents of a pack.
func (s *Store) readTable(ctx context.Context, p *layerPack) error {
	table, err := s.readRange(ctx, p.pack, p.Size-p.Table, p.Size, new([]byte))
	if err != nil {
		return err
	}
	rows, err := decodeJSON[[]row](table[:len(table)-tableLengthBytes])
	if err != nil {
		return s.about(packs, p.Name, err)
	}
	for _, r := range *rows {
		p.Extents = append(p.Extents, r.extent)
	}
	if err := p.check(); err != nil {
		p.Extents = nil
		return s.about(packs, p.Name, err)
	}
	return nil
}

// dropReplaced removes the extents that a merge has copied. The tables of their old packs still
// have them. The new extent contains the old ones, and its pack has a later name.
func (l *layer) dropReplaced() {
	type placed struct {
		*extent
		pack string
	}
	var all []placed
	for _, p := range l.Packs {
		for i := range p.Extents {
			all = append(all, placed{&p.Extents[i], p.Name})
		}
	}
	slices.SortFunc(all, func(a, b placed) int {
		return cmp.Or(cmp.Compare(a.Copy, b.Copy), cmp.Compare(a.From, b.From), cmp.Compare(b.End, a.End), cmp.Compare(b.pack, a.pack))
	})
	var last extent
	for _, e := range all {
		if e.Copy == last.Copy && e.End <= last.End {
			e.Size = 0
		} else {
			last = *e.extent
		}
	}
	for i := range l.Packs {
		l.Packs[i].Extents = slices.DeleteFunc(l.Packs[i].Extents, func(e extent) bool { return e.Size == 0 })
	}
}

// putLayer stores the index and the list of a layer.
func (s *Store) putLayer(ctx context.Context, name string, l layer) error {
	list := layer{slices.Clone(l.Packs)}
	for i := range list.Packs {
		list.Packs[i].Extents = nil
	}
	var err error
	wait := s.o.Runtime.Go(func() { err = s.putJSON(ctx, lists, name, list) })
	ofIndex := s.putJSON(ctx, indexes, name, l)
	wait()
	return errors.Join(ofIndex, err)
}

// claims says which offsets some logs need of each copy.
type claims map[int64][]claim

type claim struct {
	log       *backup.Log
	from, end kafka.Offset
}

func (c claims) add(log *backup.Log) {
	from := log.Start
	for _, s := range append(slices.Clip(log.Earlier), backup.Stretch{Copy: log.Copy, End: log.End}) {
		if from < s.End {
			c[s.Copy], from = append(c[s.Copy], claim{log, from, s.End}), s.End
		}
	}
}

func claimsOf(logs []backup.Log) claims {
	c := claims{}
	for i := range logs {
		c.add(&logs[i])
	}
	return c
}

func (c claim) needs(e extent) bool { return e.End > c.from && e.From < c.end }

func (c claims) need(e extent) bool {
	return slices.ContainsFunc(c[e.Copy], func(c claim) bool { return c.needs(e) })
}

// portionsOf returns what the logs need of a pack.
func (c claims) portionsOf(p *layerPack) (all []portion) {
	for _, e := range p.Extents {
		for _, by := range c[e.Copy] {
			if by.needs(e) {
				all = append(all, portion{e, by.log, by.end})
			}
		}
	}
	return all
}
