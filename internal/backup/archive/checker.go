package archive

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/objstore"
)

// Checker looks for bad objects on behalf of a run. It is safe for concurrent use.
//
// Only Survey says which logs have lost something. Probe, Scrub and a merge just raise a suspicion,
// because an object that they miss may be one that the run no longer needs.
type Checker struct {
	s *Store

	mu         sync.Mutex
	suspects   bool
	damaged    map[string]error // packs
	badLists   map[string]error
	oldestPack string // that the last survey has needed
	refusals   int    // of that pack, in a row
}

// NewChecker returns the Checker of a run.
func (s *Store) NewChecker() *Checker {
	return &Checker{s: s, damaged: map[string]error{}, badLists: map[string]error{}}
}

func (k *Checker) locked(f func()) {
	k.mu.Lock()
	defer k.mu.Unlock()
	f()
}

func (k *Checker) suspect() { k.locked(func() { k.suspects = true }) }

func (k *Checker) noteBad(pack string, err error) {
	k.locked(func() {
		k.suspects = true
		if !errors.Is(err, objstore.ErrMissing) { // each survey sees that for itself
			k.damaged[pack] = err
		}
	})
}

// TakeSuspicion reports whether a bad object has been met since the last call.
func (k *Checker) TakeSuspicion() (suspects bool) {
	k.locked(func() { suspects, k.suspects = k.suspects, false })
	return suspects
}

// Probe looks for a few objects that a writer builds on: its last state, and its oldest and newest
// objects. An emptied bucket lacks them, and so does one with a rule that deletes by age.
//
// It returns an error if that state is lost, which no survey would notice. A store that only fails
// raises no suspicion, because a survey may take long.
func (k *Checker) Probe(ctx context.Context, w *Writer) (lostState error) {
	var paths []string
	var oldestPack string
	if w.parent != "" {
		paths = append(paths, k.s.path(states, w.parent))
	}
	if n := len(w.layers); n > 0 && w.uploads.Wait() == nil {
		paths = append(paths, k.s.path(indexes, w.layers[0].Name), k.s.path(indexes, w.layers[n-1].Name))
		k.locked(func() { oldestPack = k.oldestPack })
	}
	if oldestPack != "" {
		paths = append(paths, k.s.path(packs, oldestPack))
	}
	paths = slices.Compact(paths)
	errs := make([]error, len(paths))
	backup.Each(k.s.o.Runtime, len(paths), smallInFlight, func(i int) {
		errs[i] = k.s.try(ctx, func() error { return k.s.o.Bucket.Read(ctx, k.s.o.Prefix+paths[i], 0, make([]byte, 1)) })
	})
	if slices.ContainsFunc(errs, IsLoss) {
		k.suspect()
	}
	if oldestPack != "" {
		k.noteProbe(oldestPack, errs[len(errs)-1], errs[0] == nil)
	}
	if w.parent == "" || !IsLoss(errs[0]) {
		return nil
	}
	if expired, err := k.s.hasExpired(ctx, w.parent); expired || err != nil {
		return nil
	}
	return k.s.about(states, w.parent, errs[0])
}

// noteProbe notes a pack that can't be read, because a survey only sees that it exists. A refusal
// counts once it has lasted while the store gave out a newer object, as after the loss of a key.
func (k *Checker) noteProbe(pack string, err error, storeWorks bool) {
	const lasting = 3 // probes; a guess
	var refusals int
	k.locked(func() {
		if storeWorks && errors.Is(err, objstore.ErrRefused) {
			refusals = k.refusals + 1
		}
		k.refusals = refusals % lasting
	})
	if IsLoss(err) || refusals == lasting {
		k.noteBad(pack, k.s.about(packs, pack, err))
	}
}

// Findings is the result of a survey.
type Findings struct {
	// Lost has the logs that need a bad object.
	Lost map[*backup.Log]error
	// Flaws names the bad objects that cost no records.
	Flaws []error
	// Effort measures the survey's work, in names of a listing.
	Effort int

	unneeded, flawed []string // layers
}

// Survey reads no packs. It finds nothing if the state with the point's ID expires meanwhile.
func (k *Checker) Survey(ctx context.Context, p *backup.Point) (*Findings, error) {
	v := k.s.newSurvey(p, nil)
	var badLists map[string]error
	k.locked(func() { v.damaged, badLists = maps.Clone(k.damaged), maps.Clone(k.badLists) })
	sizes, err := k.s.listPacks(ctx)
	if err != nil {
		return nil, err
	}
	if err := v.run(ctx, sizes); err != nil {
		return nil, err
	}
	f := &Findings{Lost: map[*backup.Log]error{}, Flaws: v.Flaws, Effort: v.effort(), unneeded: v.unneeded, flawed: v.flawed}
	for _, h := range v.holes {
		f.Lost[h.Log] = h.Cause
	}
	for _, l := range p.Layers {
		if err := badLists[l.Name]; err != nil {
			f.Flaws, f.flawed = append(f.Flaws, err), append(f.flawed, l.Name)
		}
	}
	k.locked(func() { k.oldestPack = v.oldestPack })
	if len(f.Lost)+len(f.Flaws) == 0 {
		return f, nil
	}
	if expired, err := k.s.hasExpired(ctx, p.ID); expired || err != nil {
		return new(Findings), err
	}
	return f, nil
}

// effort weighs requests by their price, and extents by the time to decode them. Those are guesses.
func (v *survey) effort() int {
	const namesPerRequest, extentsPerName = 80, 100
	n := len(v.sizes)
	for _, l := range v.point.Layers {
		n += namesPerRequest + l.Extents/extentsPerName
	}
	return n
}

func (s *Store) hasExpired(ctx context.Context, id string) (bool, error) {
	horizon, err := s.horizon(ctx)
	state, _ := parseID(id)
	return state.serial < horizon, err
}

// Repair leaves out the layers that no log needs, and writes those again that have lost an object.
func (w *Writer) Repair(f *Findings) error {
	w.layers = slices.DeleteFunc(w.layers, func(l backup.Layer) bool { return slices.Contains(f.unneeded, l.Name) })
	for _, name := range f.flawed {
		i := slices.IndexFunc(w.layers, func(l backup.Layer) bool { return l.Name == name })
		if i < 0 {
			continue
		}
		l, err := w.s.loadLayer(w.ctx, name)
		if err != nil {
			return err
		}
		l.Packs = slices.DeleteFunc(l.Packs, func(p layerPack) bool { return len(p.Extents) == 0 })
		if err := w.replaceLayers(i, 1, l.layer, w.layers[i].Level); err != nil {
			return err
		}
	}
	return nil
}

// ErrExpired is the error of a Scrub that an expiry has overtaken.
var ErrExpired = errors.New("the point has expired before all of it was read; raise --keep, or lower --check-every")

// Scrub reads all objects of a point. After each pack it calls pace with its bytes and the point's.
func (k *Checker) Scrub(ctx context.Context, p *backup.Point, pace func(bytes, all int64) error) (intact bool, _ error) {
	c, err := k.s.Salvage(ctx, p, nil)
	if err != nil {
		return false, err
	}
	r := &reader{Contents: c, ctx: ctx, verifies: true, ahead: 2, failed: k.noteBad, each: func(chunks []Chunk) error {
		var bytes int64
		for _, chunk := range chunks {
			bytes += int64(len(chunk.Batches))
		}
		return pace(bytes, c.Bytes)
	}}
	if err := r.read(nil); err != nil {
		return false, err
	}
	before := len(c.Flaws)
	layers, err := c.verifyLists(ctx)
	if err != nil || (r.at.holes == nil && c.Flaws == nil) {
		return err == nil, err
	}
	if expired, err := k.s.hasExpired(ctx, p.ID); expired || err != nil {
		return false, errors.Join(ErrExpired, err)
	}
	k.locked(func() {
		k.suspects = true
		for i, name := range layers {
			k.badLists[name] = c.Flaws[before+i]
		}
	})
	return r.at.holes == nil, nil
}
