package archive

import (
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/objstore"
	"github.com/highwater/highwater/internal/testkit/fixture"
)

// newFirstFormatStore has the two points that release 0.5.0 has written.
func newFirstFormatStore(t *testing.T) (s *testStore, ids []string) {
	s = newTestStore(t, nil)
	for name, content := range fixture.Archive(t, "highwater-418fc58d-backup") {
		if path, ok := strings.CutPrefix(name, "plain/"); ok {
			s.must(s.o.Bucket.Put(t.Context(), s.o.Prefix+path, objstore.Bytes(content)))
		}
	}
	clusters, err := Clusters(t.Context(), s.o)
	s.must(err)
	s.cluster = clusters[0]
	all, err := s.Points(t.Context())
	s.must(err)
	s.now = all[1].Time
	return s, []string{all[0].ID, all[1].ID}
}

func (s *testStore) verify(id string) (records int64) {
	s.t.Helper()
	c, err := s.contents(id, nil)
	s.must(err)
	records, err = c.Verify(s.t.Context(), nil)
	s.must(err)
	return records
}

func TestFirstFormatExpires(t *testing.T) {
	s, ids := newFirstFormatStore(t)
	records, last := s.verify(ids[1]), slices.Max(s.keys(packs))
	s.flip(last)
	if _, err := s.Expire(t.Context(), Keep{All: s.now}, false); !errors.Is(err, ErrDamaged) {
		t.Errorf("the last intact point goes: %v", err)
	}
	s.flip(last)
	unused := s.o.Prefix + s.path(packs, newName(0, "0f", 1))
	s.must(s.o.Bucket.Put(t.Context(), unused, objstore.Bytes(nil)))
	s.expectKept(Keep{All: s.now}, ids[1])
	if got := s.verify(ids[1]); got != records || slices.Contains(s.keys(packs), unused) {
		t.Errorf("%d of %d records are left, in %v", got, records, s.keys(packs))
	}
}

func TestUpgrade(t *testing.T) {
	s, ids := newFirstFormatStore(t)
	ctx := t.Context()
	if _, err := s.ChangeThinning(ctx, nil, new(time.Hour), false); !errors.Is(err, errCannotThin) {
		t.Error(err)
	}
	_, err := s.w.Resume(slog.Default())
	if refusal, ok := errors.AsType[*FirstFormatError](err); !ok || refusal.Bytes == 0 {
		t.Fatalf("it goes on unasked: %v", err)
	}
	s.must(s.Upgrade(ctx))
	if state, err := s.w.Resume(slog.Default()); err != nil || state.Logs != nil || state.Former.ID != ids[1] {
		t.Fatalf("it goes on from %+v, %v", state, err)
	}
	records := s.verify(ids[1])
	s.lacks = []backup.Lack{{Kind: backup.Omitted, Names: []string{"t"}}}
	newest := s.addPoint(3, 10)
	s.expectKept(Keep{All: s.now}, ids[1], newest)
	s.expectWhole(newest)
	if got := s.verify(ids[1]); got != records {
		t.Errorf("%d of %d records are left", got, records)
	}
}
