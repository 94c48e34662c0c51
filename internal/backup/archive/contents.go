package archive

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/objstore"
)

// Contents locates the batches of some logs of a point.
type Contents struct {
	Bytes   int64 // of the batches
	Objects int   // packs and indexes
	// Flaws names the bad objects that cost no records, such as an index that was rebuilt.
	Flaws []error

	s     *Store
	point *backup.Point
	logs  []*backup.Log
	// steps goes through the packs, so that each log's portions come in the order of their offsets.
	steps  func(context.Context, func(step) error) error
	faults map[string]error // of the packs that are known to be bad
	holes  []Hole
	skips  bool // Read goes on after a hole

	oldestPack string // that the logs need
}

// step is what some logs need of a pack.
type step struct {
	pack
	portions []portion
}

// portion is an extent with a log that needs it.
type portion struct {
	extent
	log   *backup.Log
	limit kafka.Offset // the log goes on in another copy there, or ends
}

func (p *portion) end() kafka.Offset { return min(p.End, p.limit) }

// Contents reads the indexes of the logs that only selects, or of all if that is nil. It fails
// unless all of their packs exist.
func (s *Store) Contents(ctx context.Context, p *backup.Point, only func(*backup.Log) bool) (*Contents, error) {
	c, err := s.Salvage(ctx, p, only)
	if err == nil {
		err = lossOf(c.holes)
	}
	if err != nil {
		return nil, err
	}
	c.skips = false
	return c, nil
}

// Salvage is like Contents, but the result leaves out what is lost. holes.go says how.
func (s *Store) Salvage(ctx context.Context, p *backup.Point, only func(*backup.Log) bool) (*Contents, error) {
	sizes, err := s.listPacks(ctx)
	if err != nil {
		return nil, err
	}
	v := s.newSurvey(p, only)
	if err := v.run(ctx, sizes); err != nil {
		return nil, err
	}
	return v.Contents, nil
}

// survey finds the Contents of a point.
type survey struct {
	*Contents
	sizes   packSizes
	damaged map[string]error // packs in which an earlier read has found damage
	needs   func(pack)       // nil, or gets each pack that the logs need

	// These have the names of layers. No log needs the first, and the others have lost an object.
	unneeded, flawed []string
}

func (s *Store) newSurvey(p *backup.Point, only func(*backup.Log) bool) *survey {
	v := &survey{Contents: &Contents{s: s, point: p, faults: map[string]error{}, skips: true}}
	for i := range p.Logs {
		if only == nil || only(&p.Logs[i]) {
			v.logs = append(v.logs, &p.Logs[i])
		}
	}
	return v
}

// run needs a listing from after the point.
func (v *survey) run(ctx context.Context, sizes packSizes) error {
	v.sizes = sizes
	if v.point.Format == NewestFormat {
		return v.readLayers(ctx)
	}
	return v.followLinks(ctx)
}

// notePack returns why a pack can't be read, as far as that is known.
func (v *survey) notePack(p pack) error {
	v.Objects++
	if v.needs != nil {
		v.needs(p)
	}
	if v.oldestPack == "" || p.Name < v.oldestPack {
		v.oldestPack = p.Name
	}
	err := cmp.Or(v.s.checkSize(p, v.sizes), v.damaged[p.Name])
	if err != nil {
		v.faults[p.Name] = err
	}
	return err
}

// cachedPortions take 30 MB. With more, a read gets the indexes again.
const cachedPortions = 500_000

func (v *survey) readLayers(ctx context.Context) error {
	wanted, dropped, positions := claims{}, claimsOf(v.point.Dropped), newPositions(v.logs, nil)
	for _, log := range v.logs {
		wanted.add(log)
	}
	var cache []step
	var needed []backup.Layer
	portions, layers := 0, v.point.Layers
	err := v.s.eachLayer(ctx, layers, func(name string, l *loaded) error {
		of, before, holdsDropped := layers[0], portions, false
		layers, positions.cause = layers[1:], cmp.Or(l.gone, positions.cause)
		for _, p := range l.Packs {
			positions.cause = cmp.Or(p.fault, positions.cause)
			holdsDropped = holdsDropped || p.fault != nil || slices.ContainsFunc(p.Extents, dropped.need)
			if next := (step{p.pack, wanted.portionsOf(&p)}); next.portions != nil {
				v.noteStep(next, positions)
				cache, portions = append(cache, next), portions+len(next.portions)
			}
			if portions > cachedPortions {
				cache = nil
			}
		}
		if portions > before {
			needed = append(needed, of)
			v.Objects++
		}
		v.noteLayer(name, l, portions > before || holdsDropped)
		return nil
	})
	v.holes = positions.finish(v.logs)
	s := v.s
	v.steps = func(ctx context.Context, f func(step) error) error {
		if portions <= cachedPortions {
			return eachOf(cache, f)
		}
		return s.eachLayer(ctx, needed, func(_ string, l *loaded) error {
			return eachOf(l.Packs, func(p layerPack) error { return f(step{p.pack, wanted.portionsOf(&p)}) })
		})
	}
	return err
}

func eachOf[T any](all []T, f func(T) error) error {
	for _, one := range all {
		if err := f(one); err != nil {
			return err
		}
	}
	return nil
}

func (v *survey) noteStep(s step, at *positions) {
	fault := v.notePack(s.pack)
	for _, p := range s.portions {
		v.Bytes += p.Size
		at.pass(p, fault)
	}
}

func (v *survey) noteLayer(name string, l *loaded, needed bool) {
	if l.flaw != nil {
		v.Flaws = append(v.Flaws, l.flaw)
	}
	switch {
	case !needed:
		v.unneeded = append(v.unneeded, name)
	case l.flaw != nil:
		v.flawed = append(v.flawed, name)
	}
}

// packSizes has a sorted entry for each pack. A large store has millions, so an entry is small:
// a hash of the name, and the size.
type packSizes [][12]byte

func sizeEntry(name string, size int64) (e [12]byte) {
	hash := sha256.Sum256([]byte(name))
	copy(e[:], hash[:8])
	binary.BigEndian.PutUint32(e[8:], uint32(min(size, math.MaxUint32)))
	return e
}

func byHash(a, b [12]byte) int { return bytes.Compare(a[:8], b[:8]) }

func (s *Store) listPacks(ctx context.Context) (all packSizes, err error) {
	err = s.each(ctx, s.path(packs, ""), func(name string, size int64) { all = append(all, sizeEntry(name, size)) })
	slices.SortFunc(all, byHash)
	return all, err
}

func (all packSizes) find(name string) (size int64, exists bool) {
	i, exists := slices.BinarySearchFunc(all, sizeEntry(name, 0), byHash)
	if !exists {
		return 0, false
	}
	return int64(binary.BigEndian.Uint32(all[i][8:])), true
}

func (s *Store) checkSize(p pack, sizes packSizes) error {
	size, exists := sizes.find(p.Name)
	if !exists {
		return s.about(packs, p.Name, objstore.ErrMissing)
	}
	return s.about(packs, p.Name, s.compareSize(p, size))
}

func (s *Store) compareSize(p pack, size int64) error {
	if want := s.envelope(packs, p.Name).storedSize(p.Size); size != want {
		return fmt.Errorf("%w: it has %d bytes instead of %d", ErrDamaged, size, want)
	}
	return nil
}
