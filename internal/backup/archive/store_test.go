package archive

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/objstore"
	"github.com/highwater/highwater/internal/objstore/objstoretest"
	"github.com/highwater/highwater/internal/record"
)

// serialRuntime runs a job when somebody waits for it.
type serialRuntime struct{}

func (serialRuntime) Now() time.Time            { return time.Time{} }
func (serialRuntime) Sleep(time.Duration)       {}
func (serialRuntime) Go(f func()) (wait func()) { return f }

// testStore has a run that copies some logs, with a fast clock.
type testStore struct {
	*Store
	t       testing.TB
	w       *Writer
	checker *Checker
	now     time.Time
	logs    []backup.Log
	chains  []*Chain
	lacks   []backup.Lack       // of its next points
	batches map[string][][]byte // by topic and offset; nil keeps none
	epoch   kafka.LeaderEpoch   // of its batches
}

func eachKey(t *testing.T, test func(*testing.T, *testStore)) {
	for _, key := range [][]byte{nil, testKey} {
		t.Run(fmt.Sprint("key ", key != nil), func(t *testing.T) { test(t, newTestStore(t, key)) })
	}
}

func newTestStore(t testing.TB, key []byte) *testStore {
	s := &testStore{
		Store: Open(Options{Bucket: new(objstoretest.Faulty), Prefix: "p/", Key: key, Runtime: serialRuntime{}}, "cluster"), t: t,
		now: time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC), batches: map[string][][]byte{}, epoch: kafka.NoLeaderEpoch,
	}
	s.setLogs("a", "b")
	s.w, s.checker = s.NewWriter(t.Context(), "01"), s.NewChecker()
	s.w.PackBytes = 4 * blockBytes
	s.resume()
	return s
}

func (s *testStore) resume() {
	_, err := s.w.Resume(slog.Default())
	s.must(err)
}

// setLogs begins new copies.
func (s *testStore) setLogs(topics ...string) {
	s.logs, s.chains = nil, nil
	for i, topic := range topics {
		s.logs, s.chains = append(s.logs, backup.Log{Topic: topic, TopicID: kafka.TopicID{1, byte(i)}}), append(s.chains, new(Chain))
	}
}

func (s *testStore) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// addPoint appends batches with values of a size to all logs.
func (s *testStore) addPoint(batches, size int) string {
	for i := range len(s.logs) * batches {
		s.write(i%len(s.logs), size)
	}
	return s.commit()
}

func (s *testStore) write(number, size int) {
	o := record.DefaultBatchOptions(s.logs[number].End)
	o.LeaderEpoch = s.epoch
	builder := record.NewBuilder(o)
	builder.Append(0, nil, bytes.Repeat([]byte(s.logs[number].Topic[:1]), size))
	b, err := builder.Build()
	s.must(err)
	s.append(number, b)
}

func (s *testStore) append(number int, b record.Batch) {
	log := &s.logs[number]
	s.w.Append(s.chains[number], kafka.TopicIDPartition{TopicID: log.TopicID, Partition: log.Partition}, 0, log.End, b)
	log.End, log.LastEpoch = b.NextOffset(), b.PartitionLeaderEpoch()
	if s.batches != nil {
		s.batches[log.Topic] = append(s.batches[log.Topic], b)
	}
}

func (s *testStore) commit() string { return s.commitWith(backup.Settings{}) }

// commitWith completes a point a minute after the last, and then merges, as a run does.
func (s *testStore) commitWith(settings backup.Settings) string {
	s.w.Flush()
	for i, c := range s.chains {
		s.logs[i].Copy, s.logs[i].Earlier = c.Copy, c.Earlier
	}
	s.now = s.now.Add(time.Minute)
	state := &State{Point: backup.Point{Summary: backup.Summary{Time: s.now, Lacks: s.lacks}, Settings: settings, Logs: s.logs}, Cursors: make([]Cursor, len(s.logs))}
	s.must(s.w.CommitPoint(state))
	for merged := true; merged; {
		var err error
		merged, err = s.w.Merge(state, s.checker)
		s.must(err)
	}
	return state.ID
}

// read returns the batches of each topic.
func (s *testStore) read(c *Contents) map[string][][]byte {
	got := map[string][][]byte{}
	s.must(c.Read(s.t.Context(), nil, func(chunks []Chunk) error {
		for _, chunk := range chunks {
			for b, rest, _ := record.Next(slices.Clone(chunk.Batches)); b != nil; b, rest, _ = record.Next(rest) {
				got[chunk.Log.Topic] = append(got[chunk.Log.Topic], b)
			}
		}
		return nil
	}))
	return got
}

// expectWhole checks that a point has what was written.
func (s *testStore) expectWhole(id string) *Contents {
	s.t.Helper()
	c, err := s.contents(id, nil)
	s.must(err)
	got := s.read(c)
	for _, log := range c.logs {
		if want := s.batches[log.Topic][log.Start:log.End]; !slices.EqualFunc(got[log.Topic], want, bytes.Equal) {
			s.t.Fatalf("point %s has %d batches of %s, which differ from the %d that were written", id, len(got[log.Topic]), log.Topic, len(want))
		}
	}
	return c
}

// flip damages an object.
func (s *testStore) flip(key string) {
	b, err := s.o.Bucket.ReadAll(s.t.Context(), key, maxJSON)
	s.must(err)
	b[len(b)/2] ^= 1
	s.must(s.o.Bucket.Put(s.t.Context(), key, objstore.Bytes(b)))
}

func (s *testStore) keys(k kind) (all []string) {
	s.must(s.o.Bucket.List(s.t.Context(), "p/"+string(k), func(o objstore.Object) { all = append(all, o.Key) }))
	slices.Sort(all)
	return slices.DeleteFunc(all, func(key string) bool { return strings.HasSuffix(key, fenceID) })
}

func (s *testStore) contents(id string, only func(*backup.Log) bool) (*Contents, error) {
	p, err := s.Point(s.t.Context(), id)
	if err != nil {
		return nil, err
	}
	return s.Contents(s.t.Context(), p, only)
}

func TestReadOneLogFromAnyOffset(t *testing.T) {
	eachKey(t, func(t *testing.T, s *testStore) {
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
	})
}

func TestBadObjectOfFirstFormatIsNamed(t *testing.T) {
	s, ids := newFirstFormatStore(t)
	id, ctx := ids[1], t.Context()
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
			foreign, _ := s.o.Bucket.ReadAll(ctx, keys[(i+1)%len(keys)], maxJSON)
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

func TestExpireRemovesWhatNoPointNeeds(t *testing.T) { eachKey(t, expireUnneeded) }

func expireUnneeded(t *testing.T, s *testStore) {
	ctx := t.Context()
	s.addPoint(2, 10)
	s.addPoint(2, 10)
	s.logs[0].Start, s.logs[1].Start = 4, 3
	id := s.addPoint(2, 10)
	s.must(s.o.Bucket.Put(ctx, "p/packs/cluster/notes.txt", objstore.Bytes(nil)))
	before := s.keys(packs)
	for _, dryRun := range []bool{true, false} {
		e, err := s.Expire(ctx, Keep{All: s.now.Add(time.Hour)}, dryRun)
		if err != nil || len(e.Points) != 2 || len(e.Kept) != 1 || e.Objects != 5 {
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

func TestExpireKeepsTheLastGoodPoint(t *testing.T) { eachKey(t, expireDamaged) }

func expireDamaged(t *testing.T, s *testStore) {
	ctx := t.Context()
	s.addPoint(2, 10)
	s.addPoint(2, 10)
	s.flip(s.keys(packs)[1])
	if _, err := s.Expire(ctx, Keep{All: s.now}, false); !errors.Is(err, ErrDamaged) {
		t.Fatal(err)
	}
	s.must(s.o.Bucket.Delete(ctx, s.keys(packs)[1]))
	if _, err := s.Expire(ctx, Keep{All: s.now}, false); !errors.Is(err, objstore.ErrMissing) || len(s.keys(points)) != 2 || s.keys(horizons) != nil {
		t.Fatalf("%v, with the points %v", err, s.keys(points))
	}
	// The way out is a full copy.
	s.setLogs("a", "b")
	s.addPoint(4, 10)
	if e, err := s.Expire(ctx, Keep{All: s.now}, false); err != nil || len(e.Points) != 2 {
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
