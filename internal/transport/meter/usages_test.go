package meter

import (
	"strconv"
	"testing"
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
