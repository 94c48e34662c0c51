package archive

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/cutlog"
	"github.com/highwater/highwater/internal/objstore"
	"github.com/highwater/highwater/internal/record"
)

// Each object of a store is removed, damaged or shortened in turn. A point that uses it reports
// that, and gives all batches but those in that object.
func TestEachObjectIsLost(t *testing.T) {
	for _, key := range [][]byte{nil, testKey} {
		s, ctx := newTestStore(t, key), t.Context()
		s.w.PackBytes = 16 << 10
		s.setLogs("a", "b", "c")
		var ids []string
		for n := range fanOut + 2 {
			s.write(0, 10)
			s.write(1, 10+n%3/2*3000) // so that a merge leaves some of its extents in their packs
			s.write(2, 1500*(n%2))
			ids = append(ids, s.commit())
		}
		for _, k := range []kind{points, states, indexes, lists, packs} {
			for _, object := range s.keys(k) {
				good, _ := s.o.Bucket.ReadAll(ctx, object, maxJSON)
				for _, spoil := range []func(){
					func() { s.must(s.o.Bucket.Delete(ctx, object)) },
					func() { s.flip(object) },
					func() { s.must(s.o.Bucket.Put(ctx, object, objstore.Bytes(good[:len(good)-1]))) },
				} {
					spoil()
					reported := false
					for _, id := range ids {
						reported = s.expectAllBut(id, object, good) || reported
					}
					if !reported {
						t.Errorf("no point reports %s", object)
					}
					s.must(s.o.Bucket.Put(ctx, object, objstore.Bytes(good)))
				}
			}
		}
	}
}

// expectAllBut reports whether the verification of a point names a bad object.
func (s *testStore) expectAllBut(id, object string, good []byte) (reported bool) {
	ctx := s.t.Context()
	p, err := s.Point(ctx, id)
	if strings.HasSuffix(object, id) {
		return IsLoss(err) && strings.Contains(err.Error(), object)
	}
	s.must(err)
	c, lost := s.Contents(ctx, p, nil)
	err = lost
	if lost == nil {
		_, lost = c.Verify(ctx, nil)
		err = errors.Join(lost, errors.Join(c.Flaws...))
	}
	if lost == nil {
		s.expectWhole(id)
		return err != nil && strings.Contains(err.Error(), object)
	}
	if c != nil && !IsLoss(c.Read(ctx, nil, func([]Chunk) error { return nil })) {
		s.t.Errorf("%s was skipped unasked", object)
	}
	content, err := newEnvelope(strings.TrimPrefix(object, s.o.Prefix), s.o.Key, NewestFormat).open(slices.Clone(good))
	s.must(err)
	c, err = s.Salvage(ctx, p, nil)
	s.must(err)
	got := s.read(c)
	for _, log := range c.logs {
		for offset, want := range s.batches[log.Topic][:log.End] {
			has := slices.ContainsFunc(got[log.Topic], func(b []byte) bool { return bytes.Equal(b, want) })
			named := slices.ContainsFunc(c.Holes(), func(h Hole) bool { return h.Log == log && h.From <= int64(offset) && int64(offset) < h.End })
			if has == named || (named && !bytes.Contains(content, want)) {
				s.t.Fatalf("without %s, offset %d of %s: restored %v, named %v", object, offset, log.Topic, has, named)
			}
		}
	}
	return strings.Contains(lost.Error(), object)
}

// The second pack has the marker of an aborted transaction, and the last has the log's end.
func TestHoleAbortsOpenTransaction(t *testing.T) {
	eachKey(t, func(t *testing.T, s *testStore) {
		s.transact(7)
		s.commit()
		s.end(7, record.Abort)
		s.write(0, 1)
		s.commit()
		s.transact(7)
		s.end(7, record.Commit)
		s.commit()
		p, err := s.Point(t.Context(), s.addPoint(2, 1))
		s.must(err)
		all := s.keys(packs)
		s.flip(all[1])
		s.must(s.o.Bucket.Delete(t.Context(), all[3]))
		c, err := s.Salvage(t.Context(), p, nil)
		s.must(err)
		var got []string
		for _, b := range s.read(c)["a"] {
			b := record.Batch(b)
			s.must(b.Check())
			got = append(got, fmt.Sprint(b.BaseOffset(), b.Count(), b.Control()))
		}
		var holes [][2]kafka.Offset
		for _, h := range c.Holes() {
			holes = append(holes, [2]kafka.Offset{h.From, h.End})
		}
		if text := fmt.Sprint(strings.Join(got, ", "), holes); text != "0 1 false, 1 1 true, 3 1 false, 4 1 true, 6 0 false[[1 3] [5 7] [0 2]]" {
			t.Error(text)
		}
	})
}

// Without its index, a merged layer has the old packs' tables too. If one of its new packs is also
// lost, those tables have batches that are older than the ones in the next new pack.
func TestRebuiltLayerKeepsTheOrder(t *testing.T) {
	s, ctx := newTestStore(t, nil), t.Context()
	s.w.PackBytes = 16 << 10
	s.setLogs(strings.Split("abcdefghijklmnop", "")...)
	for range fanOut {
		for i := range s.logs[1:] {
			s.write(i, 110)
		}
		s.write(len(s.logs)-1, 3000) // so that the old packs stay
		s.commit()
	}
	p, err := s.Point(ctx, s.commit())
	s.must(err)
	s.must(s.o.Bucket.Delete(ctx, s.keys(packs)[fanOut]))
	s.o.Bucket = withoutIndexes{s.o.Bucket}
	c, err := s.Salvage(ctx, p, nil)
	s.must(err)
	got := s.read(c)
	for _, log := range c.logs {
		want := slices.Clone(s.batches[log.Topic])
		for _, h := range slices.Backward(c.Holes()) {
			if h.Log == log {
				want = slices.Delete(want, int(h.From), int(h.End))
			}
		}
		if !slices.EqualFunc(got[log.Topic], want, bytes.Equal) {
			t.Errorf("%s has %d batches, which differ from the %d outside its holes", log.Topic, len(got[log.Topic]), len(want))
		}
	}
}

// The hole has one offset, with the abort marker of the last of three open transactions.
func TestSmallHoleAbortsAllOpenTransactions(t *testing.T) {
	s := newTestStore(t, nil)
	s.setLogs("a")
	for _, producer := range []kafka.ProducerID{7, 8, 9} {
		s.transact(producer)
	}
	s.commit()
	s.end(9, record.Abort)
	s.commit()
	s.transact(9)
	s.end(9, record.Commit)
	s.transact(9)
	s.end(9, record.Commit)
	s.logs[0].Open = []backup.Open{{Producer: 8, Commits: true}}
	p, err := s.Point(t.Context(), s.commit())
	s.must(err)
	s.must(s.o.Bucket.Delete(t.Context(), s.keys(packs)[1]))
	c, err := s.Salvage(t.Context(), p, nil)
	s.must(err)
	var got []string
	for _, b := range s.read(c)["a"] {
		if b := record.Batch(b); b.Control() {
			s.must(b.Check())
			commits := cutlog.AsAbort(b) != nil
			got = append(got, fmt.Sprint(b.BaseOffset(), b.ProducerID(), commits))
		}
	}
	if text := strings.Join(got, ", "); text != "3 7 false, 5 9 false, 7 9 true, 8 8 false" {
		t.Error(text)
	}
}

// The cluster keeps what an interrupted read has sent, and with it the holes.
func TestInterruptedReadKeepsItsHoles(t *testing.T) {
	s, ctx := newTestStore(t, nil), t.Context()
	s.addPoint(1, 1)
	p, err := s.Point(ctx, s.addPoint(1, 1))
	s.must(err)
	c, err := s.Salvage(ctx, p, nil)
	s.must(err)
	s.flip(s.keys(packs)[0])
	if err := c.Read(ctx, nil, func([]Chunk) error { return io.ErrClosedPipe }); !errors.Is(err, io.ErrClosedPipe) || len(c.Holes()) != 2 {
		t.Errorf("%v, with the holes %v", err, c.Holes())
	}
	s.flip(s.keys(packs)[0]) // it is intact again
	s.read(c)
	if len(c.Holes()) != 2 {
		t.Errorf("after the second read, the holes are %v", c.Holes())
	}
}

// transact adds a record of a transaction to the first log.
func (s *testStore) transact(producer kafka.ProducerID) {
	o := record.DefaultBatchOptions(s.logs[0].End)
	o.ProducerID, o.ProducerEpoch, o.BaseSequence, o.Transactional = producer, 0, 0, true
	builder := record.NewBuilder(o)
	builder.Append(0, nil, nil)
	b, err := builder.Build()
	s.must(err)
	s.append(0, b)
}

func (s *testStore) end(producer kafka.ProducerID, as record.ControlType) {
	s.append(0, record.MarkerBatch(s.logs[0].End, 0, 0, producer, 0, record.Marker{Type: as}))
}
