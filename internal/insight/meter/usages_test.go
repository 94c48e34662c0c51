package meter

import (
	"strconv"
	"testing"
	"time"
)

func TestUsagesAreBounded(t *testing.T) {
	var s Usages
	for i := range 5000 {
		s.Add(Usage{API: "Fetch", Version: int16(i), Software: strconv.Itoa(i)})
	}
	counts, sum := s.Counts(), int64(0)
	for _, c := range counts {
		sum += c.Count
	}
	if len(counts) != maxUsages+1 || sum != 5000 {
		t.Errorf("%d counters with %d requests", len(counts), sum)
	}
}

func TestUnusedVersionsExpire(t *testing.T) {
	var s Usages
	now := time.Unix(1000, 0)
	s.Add(Usage{API: "Fetch", Version: 1})
	s.Add(Usage{API: "Fetch", Version: 2, Software: "gone"})
	for minute := range 70 {
		s.Add(Usage{API: "Fetch", Version: 2})
		s.Expire(now.Add(time.Duration(minute) * time.Minute))
	}
	if counts := s.Counts(); len(counts) != 2 || counts[0].Count != 70 {
		t.Errorf("%+v", counts)
	}
}
