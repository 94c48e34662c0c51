package saved

import (
	"cmp"
	"math"
	"path/filepath"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/record"
)

// logFragment is a part of what one log once had: a .diverged file, or neighboring segments that
// were set aside together. A marker only ends a transaction of its own fragment, because other
// files may have other records at the same offsets.
type logFragment struct {
	files      []*File
	first, end kafka.Offset
	firstEpoch kafka.LeaderEpoch
	broken     bool // it has had a gap or damage so far
	producers  map[kafka.ProducerID]*producer
}

// producer is what a fragment shows about one producer.
type producer struct {
	open        bool   // the last of uncommitted has no marker yet
	uncommitted []span // ascending
	// earlier is the outcome of a transaction that was open when the fragment began.
	earlier   outcome
	hasMarker bool
	newest    []batchID // it may have sent these again
}

type span struct {
	first, last kafka.Offset
	outcome     outcome
}

// batchID is the same for a batch of an idempotent producer and for its retry.
type batchID struct {
	producer kafka.ProducerID
	sequence int32
	checksum uint32
}

func idOf(b record.Batch) batchID { return batchID{b.ProducerID(), b.BaseSequence(), b.CRC()} }

// maxInFlight is Kafka's limit for the unacknowledged batches of an idempotent producer.
const maxInFlight = 5

// historiesOf reads all files once.
func historiesOf(files []*File) (all []*logFragment, _ error) {
	byPath := func(a, b *File) int { return cmp.Compare(a.Path, b.Path) }
	for _, f := range slices.SortedFunc(slices.Values(files), byPath) {
		i := slices.IndexFunc(all, func(h *logFragment) bool { return h.goesOnIn(f) })
		if i < 0 {
			i, all = len(all), append(all, &logFragment{first: math.MaxInt64, producers: map[kafka.ProducerID]*producer{}})
		}
		if err := all[i].read(f); err != nil {
			return nil, err
		}
	}
	return all, nil
}

func (h *logFragment) isOfCut() bool { return storage.IsCutFile(h.files[0].Path) }

func (h *logFragment) goesOnIn(f *File) bool {
	_, ownSuffix := h.files[0].name()
	first, suffix := f.name()
	return f.isAside() && first == h.end && suffix == ownSuffix && filepath.Dir(f.Path) == filepath.Dir(h.files[0].Path)
}

func (h *logFragment) read(f *File) error {
	h.files = append(h.files, f)
	for r := f.reader(); ; {
		b, err := r.read()
		if b.afterDamage {
			h.noteDamage()
		}
		if b.Batch == nil {
			f.Damaged, f.End = f.Size-r.intact, r.next
			return err
		}
		if b.BaseOffset() < h.first {
			h.first, h.firstEpoch = b.BaseOffset(), b.PartitionLeaderEpoch()
		} else if b.BaseOffset() > h.end {
			h.broken = true
		}
		h.end = b.NextOffset()
		if b.HasProducerID() {
			h.note(b.Batch)
		}
	}
}

// noteDamage leaves the open transactions undecided, because their markers may be in the damage.
func (h *logFragment) noteDamage() {
	h.broken = true
	for _, p := range h.producers {
		p.open = false
	}
}

func (h *logFragment) note(b record.Batch) {
	p := h.producers[b.ProducerID()]
	if p == nil {
		p = new(producer)
		h.producers[b.ProducerID()] = p
	}
	if b.Control() {
		o := outcomeOfMarker(b)
		if !p.hasMarker && !h.broken {
			p.earlier = o
		}
		p.end(o)
		return
	}
	p.newest = append(p.newest[max(len(p.newest)+1-maxInFlight, 0):], idOf(b))
	if b.Transactional() {
		if !p.open {
			p.open, p.uncommitted = true, append(p.uncommitted, span{first: b.BaseOffset()})
		}
		p.uncommitted[len(p.uncommitted)-1].last = b.LastOffset()
	}
}

func (p *producer) end(o outcome) {
	last := len(p.uncommitted) - 1
	if p.open && o == committed {
		p.uncommitted = p.uncommitted[:last]
	} else if p.open {
		p.uncommitted[last].outcome = o
	}
	p.open, p.hasMarker = false, true
}

func outcomeOfMarker(b record.Batch) outcome {
	for r, err := range b.All() {
		if err != nil {
			break
		}
		switch kind, err := record.ParseControlKey(r.Key); {
		case err == nil && kind == record.Commit:
			return committed
		case err == nil && kind == record.Abort:
			return aborted
		}
	}
	return undecided
}

func (h *logFragment) outcomeOf(b fileBatch) outcome {
	p := h.producers[b.ProducerID()]
	switch {
	case b.doubtful, b.Transactional() && p == nil:
		return undecided
	case !b.Transactional():
		return committed
	}
	i, _ := slices.BinarySearchFunc(p.uncommitted, b.BaseOffset(), func(s span, o kafka.Offset) int { return cmp.Compare(s.last, o) })
	if i < len(p.uncommitted) && p.uncommitted[i].first <= b.BaseOffset() {
		return p.uncommitted[i].outcome
	}
	return committed
}

// batches returns the batches of the files.
func (h *logFragment) batches() source {
	r, rest := h.files[0].reader(), h.files[1:]
	return func() (record.Batch, outcome, error) {
		for {
			b, err := r.read()
			if b.Batch != nil {
				return b.Batch, h.outcomeOf(b), nil
			}
			if err != nil || len(rest) == 0 {
				return nil, undecided, err
			}
			r, rest = rest[0].reader(), rest[1:]
		}
	}
}

// beginnings returns the log's batches of the transactions that go on in this fragment, and that
// the log has aborted. No file may have them, because they lie before the fork.
func (h *logFragment) beginnings(log *Log) (source, error) {
	firsts, err := log.abortedAcross(h.first)
	next := h.first
	for id, first := range firsts {
		if h.producers[id] == nil {
			delete(firsts, id)
		} else {
			next = min(next, first)
		}
	}
	c := cursor{log: log}
	return func() (record.Batch, outcome, error) {
		for next < h.first {
			b, err := c.seek(next)
			// A later epoch shows that the log has forked before the fragment begins.
			if b.Batch == nil || b.BaseOffset() >= h.first || b.PartitionLeaderEpoch() > h.firstEpoch {
				return nil, undecided, err
			}
			next = b.NextOffset()
			if first, ok := firsts[b.ProducerID()]; ok && b.BaseOffset() >= first {
				return b.Batch, h.producers[b.ProducerID()].earlier, nil
			}
		}
		return nil, undecided, nil
	}, err
}
