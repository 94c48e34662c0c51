package archive

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/backoff"
	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/objstore"
)

// Options says where the objects are.
type Options struct {
	Bucket  objstore.Bucket
	Prefix  string // empty, or ends with a slash
	Key     []byte // nil, or 32 bytes
	Runtime backup.Runtime
	// Parallelism is how many packs are written at a time. Twice as many are read. 0 means 8.
	Parallelism int
}

// Store has the points of one cluster. It is safe for concurrent use.
type Store struct {
	o       Options
	cluster string
	works   atomic.Bool // it has moved a pack, so an error is probably no mistake in its options
}

// The values are guesses.
const (
	// inFlight objects of packBytes allow 640 MB/s if a request takes 100 ms.
	inFlight = 8
	// smallInFlight is the same for indexes and deletions.
	smallInFlight = 16
	maxJSON       = 1 << 30
	// A request is tried so often, with pauses that double. A long copy outlasts half a minute.
	firstAttempts = 4
	laterAttempts = 8
	firstPause    = 250 * time.Millisecond
)

// Open returns the store of a cluster, without a request.
func Open(o Options, cluster string) *Store { return &Store{o: o, cluster: cluster} }

// Cluster returns the ID in the names of the store's objects.
func (s *Store) Cluster() string { return s.cluster }

// Clusters returns the IDs of the clusters that have points or an unfinished first copy.
func Clusters(ctx context.Context, o Options) ([]string, error) {
	s, found := Open(o, ""), map[string]bool{}
	names, err := s.listAll(ctx, string(points)+"/", string(progress)+"/")
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Concat(names...) {
		escaped, id, _ := strings.Cut(name, "/")
		if cluster, err := url.PathUnescape(escaped); err == nil && idPattern.MatchString(id) && id != fenceID {
			found[cluster] = true
		}
	}
	return slices.Sorted(maps.Keys(found)), nil
}

// Succeeded returns the one of some clusters whose newest point is from its successor, or "".
func Succeeded(ctx context.Context, o Options, clusters []string, successor string) (string, error) {
	for _, cluster := range clusters {
		s := Open(o, cluster)
		all, err := s.Points(ctx)
		if err != nil {
			return "", err
		}
		for _, l := range slices.Backward(all) {
			newest, err := s.Summary(ctx, l.ID)
			if IsLoss(err) {
				continue
			}
			if err == nil && newest.Cluster == successor {
				return cluster, nil
			}
			if err != nil && !errors.Is(err, ErrKey) { // another cluster may have another key
				return "", err
			}
			break
		}
	}
	return "", nil
}

// Points returns the points that have not expired, with the oldest first.
func (s *Store) Points(ctx context.Context) ([]Listed, error) {
	names, err := s.listAll(ctx, s.path(points, ""), s.path(horizons, ""))
	if err != nil {
		return nil, err
	}
	marked, err := s.marks(ctx)
	if err != nil {
		return nil, err
	}
	return listed(names[0], highest(names[1]), marked), nil
}

// marks returns the IDs of the points that stay below the horizon. Read the horizon first. An
// expiry stores it after its marks, so the other order could miss the marks of a new horizon.
func (s *Store) marks(ctx context.Context) ([]string, error) {
	names, err := s.listAll(ctx, s.path(marks, ""))
	return names[0], err
}

// listed returns the IDs in their order, without those below the horizon that have no mark.
func listed(ids []string, horizon serial, marked []string) (all []Listed) {
	for _, id := range ids {
		l, ok := parseID(id)
		_, isMarked := slices.BinarySearch(marked, id)
		if ok && id != fenceID && (l.serial >= horizon || isMarked) {
			all = append(all, l)
		}
	}
	slices.SortFunc(all, bySerial)
	return all
}

func bySerial(a, b Listed) int {
	return cmp.Or(cmp.Compare(a.serial, b.serial), cmp.Compare(a.ID, b.ID))
}

// At returns the last point at or before a time. For the zero time it returns the newest.
func At(points []Listed, t time.Time) (Listed, bool) {
	for _, p := range slices.Backward(points) {
		if t.IsZero() || !p.Time.After(t) {
			return p, true
		}
	}
	return Listed{}, false
}

// Summary reads the summary of a point.
func (s *Store) Summary(ctx context.Context, id string) (*backup.Summary, error) {
	return getJSON[backup.Summary](ctx, s, points, id)
}

// Point reads a point.
func (s *Store) Point(ctx context.Context, id string) (*backup.Point, error) {
	if _, err := s.Summary(ctx, id); err != nil { // a state alone has no valid cut
		return nil, err
	}
	return getJSON[backup.Point](ctx, s, states, id)
}

// State reads the state of a point, or one that only a run can go on from.
func (s *Store) State(ctx context.Context, id string) (*State, error) {
	state, err := getJSON[State](ctx, s, states, id)
	if err == nil && len(state.Cursors) != len(state.Logs) {
		return nil, s.about(states, id, ErrDamaged)
	}
	return state, err
}

// horizon returns the serial below which all states have expired.
func (s *Store) horizon(ctx context.Context) (serial, error) {
	names, err := s.listAll(ctx, s.path(horizons, ""))
	return highest(names[0]), err
}

// limits says which states a run may go on from.
type limits struct {
	horizon, origin serial
	fenced          bool // the store has format 2
}

func (s *Store) limits(ctx context.Context) (limits, error) {
	names, err := s.listAll(ctx, s.path(horizons, ""), s.path(origins, ""))
	return limits{highest(names[0]), highest(names[1]), slices.Contains(names[1], fenceOrigin)}, err
}

func highest(names []string) (most serial) {
	for _, name := range names {
		if s, ok := serialIn(name); ok && name != fenceOrigin {
			most = max(most, s)
		}
	}
	return most
}

// path returns the key of an object, without the prefix.
func (s *Store) path(k kind, name string) string {
	return string(k) + "/" + url.PathEscape(s.cluster) + "/" + name
}

func (s *Store) envelope(k kind, name string) *envelope {
	return newEnvelope(s.path(k, name), s.o.Key, NewestFormat)
}

func (s *Store) parallelism() int { return cmp.Or(s.o.Parallelism, inFlight) }

// about names an object in an error, unless that is nil.
func (s *Store) about(k kind, name string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("object %s%s: %w", s.o.Prefix, s.path(k, name), err)
}

// IsLoss reports whether an error proves that an object is missing, damaged or archived.
func IsLoss(err error) bool {
	return errors.Is(err, objstore.ErrMissing) || errors.Is(err, ErrDamaged) || errors.Is(err, objstore.ErrArchived)
}

// try repeats a request that may succeed later.
func (s *Store) try(ctx context.Context, request func() error) error {
	attempts := firstAttempts
	if s.works.Load() {
		attempts = laterAttempts
	}
	for attempt := 1; ; attempt++ {
		err := request()
		if err == nil || IsLoss(err) || errors.Is(err, objstore.ErrRefused) || ctx.Err() != nil || attempt == attempts {
			return err
		}
		s.o.Runtime.Sleep(backoff.Unlimited(firstPause).Pause(attempt - 1))
	}
}

// list returns the sizes of the objects of a kind, by their names.
func (s *Store) list(ctx context.Context, k kind) (map[string]int64, error) {
	sizes := map[string]int64{}
	return sizes, s.each(ctx, s.path(k, ""), func(name string, size int64) { sizes[name] = size })
}

// listAll returns the sorted names below each of some paths. It lists them at the same time.
func (s *Store) listAll(ctx context.Context, paths ...string) ([][]string, error) {
	names, errs := make([][]string, len(paths)), make([]error, len(paths))
	backup.Each(s.o.Runtime, len(paths), len(paths), func(i int) {
		errs[i] = s.each(ctx, paths[i], func(name string, _ int64) { names[i] = append(names[i], name) })
		slices.Sort(names[i])
		names[i] = slices.Compact(names[i])
	})
	return names, cmp.Or(errs...)
}

// each calls f for the objects below a path. After a failure, it may repeat some.
func (s *Store) each(ctx context.Context, path string, f func(name string, size int64)) error {
	prefix := s.o.Prefix + path
	err := s.try(ctx, func() error {
		return s.o.Bucket.List(ctx, prefix, func(o objstore.Object) { f(strings.TrimPrefix(o.Key, prefix), o.Size) })
	})
	if err != nil {
		return fmt.Errorf("list %s: %w", prefix, err)
	}
	return nil
}

// put stores a sealed object. An attempt that lands late has the same bytes.
func (s *Store) put(ctx context.Context, k kind, name string, sealed []byte) error {
	key := s.o.Prefix + s.path(k, name)
	if err := s.try(ctx, func() error { return s.o.Bucket.Put(ctx, key, objstore.Bytes(sealed)) }); err != nil {
		return fmt.Errorf("write %s: %w", key, err)
	}
	return nil
}

var compressors = sync.Pool{New: func() any {
	w, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed) // the level is valid
	return w
}}

func encodeJSON(v any) ([]byte, error) {
	var b bytes.Buffer
	w := compressors.Get().(*gzip.Writer)
	defer compressors.Put(w)
	w.Reset(&b)
	err := errors.Join(json.NewEncoder(w).Encode(v), w.Close())
	return b.Bytes(), err
}

func (s *Store) putJSON(ctx context.Context, k kind, name string, v any) error {
	b, err := encodeJSON(v)
	if err != nil {
		return s.about(k, name, err)
	}
	return s.put(ctx, k, name, s.envelope(k, name).seal(nil, b))
}

var decompressors = sync.Pool{New: func() any { return new(gzip.Reader) }}

func getJSON[T any](ctx context.Context, s *Store, k kind, name string) (*T, error) {
	var b []byte
	err := s.try(ctx, func() (err error) {
		b, err = s.o.Bucket.ReadAll(ctx, s.o.Prefix+s.path(k, name), maxJSON)
		return err
	})
	if err == nil {
		b, err = s.envelope(k, name).open(b)
	}
	if err != nil {
		return nil, s.about(k, name, err)
	}
	v, err := decodeJSON[T](b)
	return v, s.about(k, name, err)
}

func decodeJSON[T any](b []byte) (*T, error) {
	v := new(T)
	r := decompressors.Get().(*gzip.Reader)
	defer decompressors.Put(r)
	err := r.Reset(bytes.NewReader(b))
	if err == nil {
		err = json.NewDecoder(io.LimitReader(r, maxJSON)).Decode(v)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return v, nil
}

func (s *Store) index(ctx context.Context, name string) (*index, error) {
	x, err := getJSON[index](ctx, s, indexes, name)
	if err != nil {
		return nil, err
	}
	return x, s.about(indexes, name, x.check(name))
}
