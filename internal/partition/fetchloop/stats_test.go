package fetchloop

import (
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/partition/replica"
)

func TestStatsOfTwoDirectories(t *testing.T) {
	l := New(Options{})
	defer l.Stop()
	for range 2 {
		f := &fetcher{id: fetcherID{leader: 7, dir: new(storage.Dir), index: 1}, copier: new(Copier)}
		f.bytes.Add(10)
		l.of[new(replica.Replica)], l.of[new(replica.Replica)] = f, f
	}
	if got := l.Stats(); !slices.Equal(got, []Stats{{Leader: 7, Name: "ReplicaFetcherThread-1-7", Bytes: 20}}) {
		t.Errorf("got %v", got)
	}
}
