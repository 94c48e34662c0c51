package tiersim

import (
	"context"
	"errors"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/remote"
	"github.com/highwater/highwater/internal/partition/tiered"
	"github.com/highwater/highwater/internal/record"
)

// object is an uploaded segment.
type object struct {
	log     []byte
	parts   [tiered.Parts][]byte
	late    bool // it has arrived after its deletion began
	damaged bool
}

// store implements tiered.Store.
type store struct {
	*world
	of *broker
}

func (w store) call(effect func()) error {
	if w.storeDown {
		return errors.New("connection refused")
	}
	return w.world.call(effect)
}

func (w store) Copy(_ context.Context, s *tiered.Segment, u tiered.Upload) ([]byte, error) {
	w.wait()
	o, id := &object{log: make([]byte, s.Size), parts: u.Parts}, s.ID
	w.content[id] = map[*batch]bool{}
	if n, err := u.Log.ReadAt(o.log, 0); n < len(o.log) {
		return nil, err
	}
	for b, rest, _ := record.Next(o.log); b != nil; b, rest, _ = record.Next(rest) {
		if b.Check() != nil {
			o.damaged = true
			break
		}
		w.content[id][w.known(b)] = true
	}
	return nil, w.call(func() {
		listed := w.listed.Segment(partition, id)
		w.objects[id], o.late = o, listed == nil || listed.State != tiered.CopyStarted
	})
}

func (w store) get(s *tiered.Segment) (o *object, err error) {
	if err = w.call(func() { o = w.objects[s.ID] }); err == nil && (o == nil || w.of.otherStore) {
		err = tiered.ErrMissing
	}
	return o, err
}

func (w store) Read(_ context.Context, s *tiered.Segment, position int64, into []byte) error {
	o, err := w.get(s)
	if err == nil {
		require(copy(into, o.log[position:]) == len(into), "a read beyond the object")
		if at := record.LogOverhead + w.rng.IntN(40); at < len(into) && w.oneIn(w.faults) {
			into[at] ^= 0x40
		}
	}
	return err
}

func (w store) Part(_ context.Context, s *tiered.Segment, p tiered.Part) ([]byte, error) {
	o, err := w.get(s)
	if err != nil {
		return nil, err
	}
	return o.parts[p], nil
}

func (w store) Delete(_ context.Context, s *tiered.Segment) error {
	id := s.ID
	listed := w.listed.Segment(partition, id)
	require(listed == nil || listed.State == tiered.DeleteStarted, "T4: the objects of %+v are deleted", listed)
	return w.call(func() { delete(w.objects, id) })
}

// topic implements remote.Topic for one broker.
type topic struct{ *broker }

func (t topic) Read(_ context.Context, _ int32, from remote.Position) (remote.Page, error) {
	w, page := t.w, remote.Page{}
	err := w.call(func() {
		page = remote.Page{End: int64(len(w.catalog)), Next: from, Restart: from.TopicID != w.catalogID}
		if page.Restart {
			page.Next = remote.Position{TopicID: w.catalogID}
			return
		}
		for o := from.Offset; o < min(page.End, from.Offset+40); o++ {
			page.Values, page.Next.Offset = append(page.Values, remote.Value{Offset: o, Bytes: w.catalog[o]}), o+1
		}
	})
	if err == nil && from == t.position {
		if t.position = page.Next; page.Restart {
			t.listed = tiered.Catalog{}
		}
		for _, v := range page.Values {
			if r, err := tiered.Decode(v.Bytes); err == nil {
				t.listed.Apply(r)
			}
		}
	}
	return page, err
}

func (t topic) Append(_ context.Context, _ int32, value []byte) (offset kafka.Offset, err error) {
	w := t.w
	r, err := tiered.Decode(value)
	must(err)
	commit := func() {
		w.log("catalogue: %v state %d, %d to %d %v, by %d", r.ID, r.State, r.Start, r.Last, r.Epochs, r.Broker)
		before := w.listed.Segment(partition, r.ID)
		offset, w.catalog = int64(len(w.catalog)), append(w.catalog, value)
		w.listed.Apply(r)
		w.releaseUnwanted()
		w.checkStep(before, w.listed.Segment(partition, r.ID))
	}
	if r.State == tiered.DeleteStarted {
		require(!w.held, "T4: a deletion begins while the metadata may be too old")
		if w.slowDeletions && w.listed.Segment(partition, r.ID) != nil {
			w.late = append(w.late, commit)
			return 0, context.DeadlineExceeded
		}
	}
	if err = w.call(commit); w.oneIn(4 * w.faults) {
		w.late = append(w.late, commit)
	}
	return offset, err
}
