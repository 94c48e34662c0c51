package fork

import (
	"testing"

	"github.com/highwater/highwater/internal/kafka"
)

// TestSearch tries every fork and every start of the leader's log, with batches of three records.
func TestSearch(t *testing.T) {
	const size, start, end = 3, 6, 60
	for want := kafka.Offset(0); want <= end; want += size {
		for leaderStart := kafka.Offset(0); leaderStart <= end; leaderStart += size {
			s := NewSearch(start, end)
			for offset, more := s.Next(); more; offset, more = s.Next() {
				base, result := offset/size*size, Different
				if base < leaderStart {
					result = Unknown
				} else if base < want {
					result = Same
				}
				s.Compared(base, base+size, result)
			}
			shareBatch := want > max(start, leaderStart)
			if got, proven := s.Fork(); proven != shareBatch || (proven && got != want) {
				t.Errorf("fork at %d, leader's log from %d: got %d, %v", want, leaderStart, got, proven)
			}
		}
	}
}
