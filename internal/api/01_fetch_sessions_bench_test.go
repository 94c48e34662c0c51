package api

import (
	"fmt"
	"testing"

	"github.com/highwater/highwater/internal/partition/wire"
)

// BenchmarkSessions times the steps of a fetch that use the cache. With -cpu 1,2,4, a step that
// holds no exclusive lock gets faster.
func BenchmarkSessions(b *testing.B) {
	fetch := func(s *Sessions, req *wire.FetchRequest) int32 {
		var resp wire.FetchResponse
		c := s.Begin(epoch0, 12, req, false)
		defer c.Put()
		c.Finish(epoch0, &resp)
		return resp.SessionID
	}
	b.Run("1000 changed partitions", func(b *testing.B) {
		s := newSessions(1000)
		var parts []string
		for i := range 1000 {
			parts = append(parts, fmt.Sprintf("t-%d", i))
		}
		b.RunParallel(func(pb *testing.PB) {
			req := fetchOf(0, 0, parts...)
			for pb.Next() {
				req.SessionID = fetch(s, req)
				req.SessionEpoch++
			}
		})
	})
	full := newSessions(1000)
	var id int32
	for range 1000 {
		id = fetch(full, fetchOf(0, 0, "t-0"))
	}
	b.Run("no free slot", func(b *testing.B) {
		b.RunParallel(func(pb *testing.PB) {
			req := fetchOf(0, 0, "t-0")
			for pb.Next() {
				fetch(full, req)
			}
		})
	})
	b.Run("lookup", func(b *testing.B) { // the wrong epoch ends the fetch after that
		req := fetchOf(id, 7)
		for b.Loop() {
			full.Begin(epoch0, 12, req, false).Put()
		}
	})
}
