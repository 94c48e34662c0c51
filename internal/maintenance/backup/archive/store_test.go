package archive

import (
	"bytes"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/backup"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs/objstore"
	"github.com/highwater/highwater/internal/vfs/objstore/objstoretest"
)

// serialRuntime runs a job when somebody waits for it.
type serialRuntime struct{}

func (serialRuntime) Now() time.Time            { return time.Time{} }
func (serialRuntime) Sleep(time.Duration)       {}
func (serialRuntime) Go(f func()) (wait func()) { return f }

// testStore has a run that copies two logs.
type testStore struct {
	*Store
	t       *testing.T
	w       *Writer
	now     time.Time
	logs    []backup.Log
	chains  []*Chain
	batches map[string][][]byte // by topic and offset
}

func newTestStore(t *testing.T, key []byte) *testStore {
	s := &testStore{
		Store: Open(Options{Bucket: new(objstoretest.Faulty), Prefix: "p/", Key: key, Runtime: serialRuntime{}}, "cluster"), t: t,
		now: time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC), batches: map[string][][]byte{},
		logs: []backup.Log{{Topic: "a"}, {Topic: "b"}}, chains: []*Chain{{Topic: "a"}, {Topic: "b"}},
	}
	s.w = s.NewWriter(t.Context(), "01")
	s.w.PackBytes = 4 * blockBytes
	_, err := s.w.Resume(slog.Default())
	s.must(err)
	return s
}

func (s *testStore) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// addPoint appends batches with values of a size to both logs.
func (s *testStore) addPoint(batches, size int) string {
	for i := range 2 * batches {
		log := &s.logs[i%2]
		builder := record.NewBuilder(record.DefaultBatchOptions(log.End))
		builder.Append(0, nil, bytes.Repeat([]byte(log.Topic), size))
		b, err := builder.Build()
		s.must(err)
		s.w.Append(s.chains[i%2], 0, log.End, b)
		s.batches[log.Topic], log.End = append(s.batches[log.Topic], b), log.End+1
	}
	s.w.Flush()
	for i, c := range s.chains {
		s.logs[i].Last = c.Last
	}
	s.now = s.now.Add(time.Minute)
	state := &State{Point: backup.Point{Summary: backup.Summary{Time: s.now}, Logs: s.logs}, Cursors: make([]Cursor, 2)}
	s.must(s.w.CommitPoint(state))
	return state.ID
}

func (s *testStore) keys(k kind) (all []string) {
	s.must(s.o.Bucket.List(s.t.Context(), "p/"+string(k), func(o objstore.Object) { all = append(all, o.Key) }))
	slices.Sort(all)
	return all
}

func (s *testStore) contents(id string, only func(*backup.Log) bool) (*Contents, error) {
	p, err := s.Point(s.t.Context(), id)
	if err != nil {
		return nil, err
	}
	return s.Contents(s.t.Context(), p, only)
}

func TestReadOneLogFromAnyOffset(t *testing.T) {
	for _, key := range [][]byte{nil, testKey} {
		s := newTestStore(t, key)
		s.addPoint(5, 40_000)
		c, err := s.contents(s.addPoint(5, 30_000), func(l *backup.Log) bool { return l.Topic == "b" })
		s.must(err)
		for from := range kafka.Offset(11) {
			var got []byte
			s.must(c.Read(t.Context(), func(*backup.Log) kafka.Offset { return from }, func(chunks []Chunk) error {
				got = append(got, chunks[0].Batches...)
				return nil
			}))
			if want := slices.Concat(s.batches["b"][from:]...); !bytes.Equal(got, want) {
				t.Errorf("from %d: got %d bytes, want %d", from, len(got), len(want))
			}
		}
	}
}

func TestBadObjectIsNamed(t *testing.T) {
	s, ctx := newTestStore(t, nil), t.Context()
	s.addPoint(2, 10)
	id := s.addPoint(2, 10)
	check := func(key, fault string) {
		c, err := s.contents(id, nil)
		errs := []error{err}
		if err == nil {
			_, err = c.Verify(ctx, nil)
			errs = []error{err, c.Read(ctx, nil, func([]Chunk) error { return nil })}
		}
		for _, err := range errs {
			if !IsLoss(err) || !strings.Contains(err.Error(), key) {
				t.Errorf("%s is %s: %v", key, fault, err)
			}
		}
	}
	for _, k := range []kind{points, states, indexes, packs} {
		keys := s.keys(k)
		for i, key := range keys {
			if i == 0 && (k == points || k == states) {
				continue
			}
			good, _ := s.o.Bucket.ReadAll(ctx, key, maxJSON)
			foreign, _ := s.o.Bucket.ReadAll(ctx, keys[1-i], maxJSON)
			flipped := slices.Clone(good)
			flipped[30] ^= 1
			for fault, bad := range map[string][]byte{"foreign": foreign, "flipped": flipped, "short": good[:40], "empty": nil} {
				s.must(s.o.Bucket.Put(ctx, key, objstore.Bytes(bad)))
				check(key, fault)
			}
			s.must(s.o.Bucket.Delete(ctx, key))
			check(key, "missing")
			s.must(s.o.Bucket.Put(ctx, key, objstore.Bytes(good)))
		}
	}
}

func TestExpireRemovesWhatNoPointNeeds(t *testing.T) {
	s, ctx := newTestStore(t, nil), t.Context()
	s.addPoint(2, 10)
	s.addPoint(2, 10)
	s.logs[0].Start, s.logs[1].Start = 4, 3
	id := s.addPoint(2, 10)
	s.must(s.o.Bucket.Put(ctx, "p/packs/cluster/notes.txt", objstore.Bytes(nil)))
	before := s.keys(packs)
	for _, dryRun := range []bool{true, false} {
		e, err := s.Expire(ctx, s.now.Add(time.Hour), dryRun)
		if err != nil || len(e.Points) != 2 || len(e.Kept) != 1 || e.Objects != 6 {
			t.Fatalf("dry run %v: %+v, %v", dryRun, e, err)
		}
	}
	if got := s.keys(packs); !slices.Equal(got, before[1:]) {
		t.Errorf("the packs are %v", got)
	}
	c, err := s.contents(id, nil)
	s.must(err)
	if records, err := c.Verify(ctx, nil); records != 5 || err != nil {
		t.Errorf("got %d records, %v", records, err)
	}
}

func TestExpireKeepsTheLastGoodPoint(t *testing.T) {
	s, ctx := newTestStore(t, nil), t.Context()
	s.addPoint(2, 10)
	s.addPoint(2, 10)
	s.must(s.o.Bucket.Delete(ctx, s.keys(packs)[1]))
	if _, err := s.Expire(ctx, s.now, false); !errors.Is(err, objstore.ErrMissing) || len(s.keys(points)) != 2 || s.keys(horizons) != nil {
		t.Fatalf("%v, with the points %v", err, s.keys(points))
	}
	// The way out is a full copy.
	s.logs, s.chains = []backup.Log{{Topic: "a"}, {Topic: "b"}}, []*Chain{{}, {}}
	s.addPoint(4, 10)
	if e, err := s.Expire(ctx, s.now, false); err != nil || len(e.Points) != 2 {
		t.Errorf("%+v, %v", e, err)
	}
}

func TestClockGoesBack(t *testing.T) {
	s := newTestStore(t, nil)
	s.addPoint(1, 10)
	s.now = s.now.Add(-time.Hour)
	id := s.addPoint(1, 10)
	all, err := s.Points(t.Context())
	if newest, _ := At(all, time.Time{}); err != nil || newest.ID != id || !newest.Time.Equal(s.now) {
		t.Errorf("the newest of %v is %v, %v", all, newest, err)
	}
}

func TestOtherRunsGoOnFromFullCopy(t *testing.T) {
	service, full := newTestStore(t, nil), newTestStore(t, nil)
	service.addPoint(1, 10)
	full.w = service.NewWriter(t.Context(), "02")
	_, err := full.w.Resume(slog.Default())
	full.must(err)
	full.w.BeginFull()
	if state, err := full.w.Resume(slog.Default()); err != nil || state.Logs != nil {
		t.Errorf("after an error, the full copy goes on from %+v, %v", state, err)
	}
	service.addPoint(1, 10) // it stays the newest
	id := full.addPoint(1, 10)
	if err := service.w.CommitPoint(new(State)); !errors.Is(err, errReplaced) {
		t.Errorf("a point builds on the old objects: %v", err)
	}
	if state, err := service.w.Resume(slog.Default()); err != nil || state.ID != id {
		t.Errorf("it goes on from %+v, %v", state, err)
	}
}
