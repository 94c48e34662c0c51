package archive

// These benchmarks make old stores with a fast clock. Each runs once:
//
//	go test ./internal/backup/archive -run '^$' -bench Age -benchtime 1x -points 10080

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/objstore"
	"github.com/highwater/highwater/internal/testkit/must"
)

var (
	agePoints = flag.Int("points", 525_600, "how many points an old store has had, one a minute")
	ageDir    = flag.String("store-dir", "", "where BenchmarkAgeOfManyPartitions leaves its stores, for highwater backup")
)

// memory is a bucket that lists quickly, and counts requests as S3 does.
type memory struct {
	kinds    map[string]map[string][]byte
	requests int
}

func (m *memory) of(key string) map[string][]byte {
	k := strings.Split(key, "/")[1]
	if m.kinds[k] == nil {
		m.kinds[k] = map[string][]byte{}
	}
	m.requests++
	return m.kinds[k]
}

func (m *memory) Put(_ context.Context, key string, content io.Reader) (err error) {
	m.of(key)[key], err = io.ReadAll(content)
	return err
}

func (m *memory) Read(_ context.Context, key string, position int64, into []byte) error {
	copy(into, m.of(key)[key][position:])
	return nil
}

func (m *memory) ReadAll(_ context.Context, key string, _ int64) ([]byte, error) {
	if b := m.of(key)[key]; b != nil {
		return append([]byte(nil), b...), nil
	}
	return nil, objstore.ErrMissing
}

func (m *memory) Delete(_ context.Context, key string) error {
	delete(m.of(key), key)
	return nil
}

func (m *memory) List(_ context.Context, prefix string, each func(objstore.Object)) error {
	const page = 1000
	objects := m.of(prefix)
	m.requests += len(objects) / page
	for key, b := range objects {
		if strings.HasPrefix(key, prefix) {
			each(objstore.Object{Key: key, Size: int64(len(b))})
		}
	}
	return nil
}

// newAgedStore has the product's sizes.
func newAgedStore(b *testing.B, bucket objstore.Bucket, prefix string) *testStore {
	s := newTestStore(b, nil)
	s.o.Bucket, s.o.Prefix, s.batches, s.w = bucket, prefix, nil, s.NewWriter(b.Context(), "01")
	s.epoch = 0
	_, err := s.w.Resume(slog.Default())
	s.must(err)
	return s
}

// A topic gets a record a minute. Each week, the points before the last seven days expire.
func BenchmarkAgeOfQuietTopic(b *testing.B) {
	const week = 7 * 24 * 60
	bucket := &memory{kinds: map[string]map[string][]byte{}}
	s := newAgedStore(b, bucket, "p/")
	s.setLogs("quiet")
	for n := range *agePoints {
		s.addPoint(1, 100)
		if n%week == week-1 {
			_, err := s.Expire(b.Context(), Keep{All: s.now.Add(-week * time.Minute)}, false)
			s.must(err)
		}
	}
	bucket.requests = 0
	_, err := Clusters(b.Context(), s.o)
	s.must(err)
	all, err := s.Points(b.Context())
	s.must(err)
	c, err := s.contents(all[len(all)-1].ID, nil)
	s.must(err)
	for range 2 { // the restore of a topic checks the records before it produces them
		if got := len(s.read(c)["quiet"]); got != *agePoints {
			b.Fatalf("got %d records", got)
		}
	}
	b.Logf("%d points: the restore takes %d requests", *agePoints, bucket.requests)
	if bucket.requests >= 2000 {
		b.Error("the goal is less than 2,000")
	}
}

// Each of 10,000 partitions gets a batch a minute. A second store has one full copy of them all.
func BenchmarkAgeOfManyPartitions(b *testing.B) {
	if *ageDir == "" {
		b.Skip("it needs -store-dir")
	}
	const topics, partitions = 100, 100
	dir := objstore.NewPrivateDir(*ageDir)
	must.Succeed(b, dir.Create())
	for _, prefix := range []string{"aged/", "full/"} {
		s, settings := newAgedStore(b, dir, prefix), backup.Settings{Access: backup.AccessOpen}
		s.setLogs()
		s.now = time.Now().Add(-time.Duration(*agePoints+1) * time.Minute)
		for n := range topics {
			t := describe.Topic{ID: kafka.TopicID{1, byte(n)}, Name: fmt.Sprintf("t%03d", n), Factor: 1, Leaders: make([]describe.Leader, partitions)}
			settings.Catalog.Topics = append(settings.Catalog.Topics, t)
			for p := range int32(partitions) {
				s.logs, s.chains = append(s.logs, backup.Log{Topic: t.Name, TopicID: t.ID, Partition: p}), append(s.chains, new(Chain))
			}
		}
		rounds, batches := *agePoints, 1
		if prefix == "full/" {
			rounds, batches = 1, *agePoints
		}
		for range rounds {
			for i := range len(s.logs) * batches {
				s.write(i/batches, 10)
			}
			s.commitWith(settings)
		}
	}
}
