package archive

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/big"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/maintenance/backup"
	"github.com/highwater/highwater/internal/vfs/objstore"
)

// Contents locates the batches of some logs of a point.
type Contents struct {
	Bytes   int64 // of the batches
	Objects int   // packs and indexes

	s     *Store
	point *backup.Point
	logs  []*backup.Log
	// firsts has the entry with which each log begins. The links identify the later ones.
	firsts map[backup.Link]*backup.Log
	// needed says which entries of each index belong to the logs, with one bit for each.
	needed map[string]*big.Int
}

// Contents reads the indexes of the logs that only selects, or of all if that is nil. It fails
// unless all of their objects exist.
func (s *Store) Contents(ctx context.Context, p *backup.Point, only func(*backup.Log) bool) (*Contents, error) {
	var logs []*backup.Log
	for i := range p.Logs {
		if only == nil || only(&p.Logs[i]) {
			logs = append(logs, &p.Logs[i])
		}
	}
	lost := losses{}
	c, err := s.survey(ctx, logs, lost.add)
	if err = errors.Join(err, lost.join()); err != nil {
		return nil, err
	}
	c.point = p
	return c, nil
}

// Check returns those logs of a state that need a missing object or a damaged index. It reads no
// packs. It returns none if the state expires meanwhile.
func (s *Store) Check(ctx context.Context, id string, logs []*backup.Log) (map[*backup.Log]error, error) {
	lost := map[*backup.Log]error{}
	if _, err := s.survey(ctx, logs, func(log *backup.Log, err error) { lost[log] = err }); err != nil || len(lost) == 0 {
		return nil, err
	}
	horizon, err := s.horizon(ctx)
	if state, _ := parseID(id); err != nil || state.serial < horizon {
		return nil, err
	}
	return lost, nil
}

func (s *Store) survey(ctx context.Context, logs []*backup.Log, lost func(*backup.Log, error)) (*Contents, error) {
	sizes, err := s.listPacks(ctx)
	if err != nil {
		return nil, err
	}
	c := &Contents{s: s, logs: logs, firsts: map[backup.Link]*backup.Log{}, needed: map[string]*big.Int{}}
	faults := map[pack]error{} // of the packs of the present index
	w := &walk{s: s, ctx: ctx, lost: lost}
	w.found = func(link backup.Link, x *index, e entry, log *backup.Log) {
		if c.needed[link.Index] == nil {
			c.needed[link.Index] = new(big.Int)
			c.Objects++
			clear(faults)
		}
		c.needed[link.Index].SetBit(c.needed[link.Index], link.Entry, 1)
		if e.From <= log.Start {
			c.firsts[link] = log
		}
		for _, part := range e.Slices {
			p := x.Packs[part.Pack]
			if _, seen := faults[p]; !seen {
				faults[p] = s.checkSize(p, sizes)
				c.Objects++
			}
			c.Bytes += part.Size
			if faults[p] != nil {
				lost(log, faults[p])
			}
		}
	}
	if err := w.begin(); err != nil {
		return nil, err
	}
	for _, log := range logs {
		w.add(log)
	}
	return c, w.finish()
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

func (s *Store) checkSize(p pack, sizes packSizes) error {
	i, exists := slices.BinarySearchFunc(sizes, sizeEntry(p.Name, 0), byHash)
	if !exists {
		return s.about(packs, p.Name, objstore.ErrMissing)
	}
	size := int64(binary.BigEndian.Uint32(sizes[i][8:]))
	if want := s.envelope(packs, p.Name).storedSize(p.Size); size != want {
		return s.about(packs, p.Name, fmt.Errorf("%w: it has %d bytes instead of %d", ErrDamaged, size, want))
	}
	return nil
}

// losses has one error for each bad object, with the topics that need it.
type losses map[string]*loss

type loss struct {
	err    error
	topics map[string]bool
}

func (l losses) add(log *backup.Log, err error) {
	if l[err.Error()] == nil {
		l[err.Error()] = &loss{err, map[string]bool{}}
	}
	l[err.Error()].topics[log.Topic] = true
}

func (l losses) join() error {
	if len(l) == 0 {
		return nil
	}
	const named = 5
	var all []error
	affected := map[string]bool{}
	for _, text := range slices.Sorted(maps.Keys(l)) {
		maps.Copy(affected, l[text].topics)
		topics := slices.Sorted(maps.Keys(l[text].topics))
		if len(topics) > named {
			topics = append(topics[:named], fmt.Sprintf("and %d more", len(topics)-named))
		}
		all = append(all, fmt.Errorf("%w (needed for %s)", l[text].err, strings.Join(topics, ", ")))
	}
	return &loss{errors.Join(all...), affected}
}

func (l *loss) Error() string { return l.err.Error() }
func (l *loss) Unwrap() error { return l.err }

// LostTopics returns all topics that need the bad objects in an error of Contents, Read or Verify.
func LostTopics(err error) []string {
	if l, ok := errors.AsType[*loss](err); ok {
		return slices.Sorted(maps.Keys(l.topics))
	}
	return nil
}
